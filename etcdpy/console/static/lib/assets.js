// Loads the stylesheets and classic scripts that only some pages need, each at most once.

const loading = new Map();

function load(path, tag, properties) {
  if (!loading.has(path)) {
    const element = Object.assign(document.createElement(tag), properties);
    const promise = new Promise((resolve, reject) => {
      element.onload = resolve;
      element.onerror = () => {
        loading.delete(path);
        element.remove();
        reject(new Error(`Could not load ${path}`));
      };
    });
    loading.set(path, promise);
    document.head.append(element);
  }
  return loading.get(path);
}

/** `path` is relative to index.html. */
export function loadStyle(path) {
  return load(path, "link", { rel: "stylesheet", href: path });
}

/** Returns the jsdiff library. */
export async function loadDiff() {
  await import("../vendor/diff.min.js"); // Trusted Types forbid setting a script's source.
  return window.Diff;
}
