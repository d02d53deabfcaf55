// Loads the stylesheets and the library that only some pages need, each at most once.

const styles = new Map();

function addStyle(path) {
  const link = Object.assign(document.createElement("link"), { rel: "stylesheet", href: path });
  return new Promise((resolve, reject) => {
    link.onload = resolve;
    link.onerror = () => {
      styles.delete(path);
      link.remove();
      reject(new Error(`Could not load ${path}`));
    };
    document.head.append(link);
  });
}

/** `path` is relative to index.html. */
export function loadStyle(path) {
  if (!styles.has(path)) styles.set(path, addStyle(path));
  return styles.get(path);
}

/** Returns the jsdiff library. */
export async function loadDiff() {
  await import("../vendor/diff.min.js"); // Trusted Types forbid setting a script's source.
  return window.Diff;
}
