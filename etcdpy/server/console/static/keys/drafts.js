// Unsaved edits. They live outside the components, so that they survive navigation, a change of
// member and an expired login. They can hold secrets, so the browser never stores them.
//
// A draft is {key, name, base, encoding, text, original, isMasked, ttl, originalTtl, lease,
// unconfirmed}. `base` is the record that the edit started from, or null. A new key has a `key` of
// null and its escaped name in `name`. `ttl` is the text of a v2 key's TTL, or null until the user
// changes it. `unconfirmed` is the value of the last save whose result is unknown, or null.

import { loginFor, session } from "../lib/session.js";
import { Store, useStore } from "../lib/store.js";

const APIS = ["v2", "v3"];
const store = new Store({ drafts: new Map() });

export function isChanged(draft) {
  return draft.text !== draft.original || draft.ttl !== null;
}

window.addEventListener("beforeunload", (event) => {
  if (session.state.isClosing) return; // staying would keep what the login has loaded
  if ([...store.state.drafts.values()].some(isChanged)) event.preventDefault();
});

/** Return who owns the drafts for an API. Its guest can be logged in to the other API. */
function ownerOf(state, api) {
  const login = loginFor(state, api);
  const otherLogin = login ? null : (state.v2 ?? state.v3);
  return JSON.stringify([api, login?.user, otherLogin?.user]);
}

/** Return the drafts after those of one owner have passed to another, who keeps their own. */
function passOn(drafts, from, to) {
  const changed = new Map(drafts);
  for (const [id, draft] of drafts) {
    const adopted = to + JSON.stringify(draft.key);
    if (!id.startsWith(from) || drafts.has(adopted)) continue;
    changed.delete(id);
    changed.set(adopted, draft);
  }
  return changed;
}

// A guest often logs in because saving was denied, so the guest's drafts pass to that user.
let lastState = session.state;
session.subscribe((state) => {
  const before = lastState;
  lastState = state;
  const hasLoggedIn = APIS.some((api) => state[api] && !before[api]);
  let { drafts } = store.state;
  for (const api of APIS) {
    if (!hasLoggedIn || loginFor(before, api)) continue;
    drafts = passOn(drafts, ownerOf(before, api), ownerOf(state, api));
  }
  store.update({ drafts });
});

/** Return the current user's drafts for one API, as {all, find, set}. Setting null discards one. */
export function useDrafts(api) {
  const { drafts } = useStore(store);
  const owner = ownerOf(session.state, api);
  const idOf = (key) => owner + JSON.stringify(key);
  return {
    all: [...drafts].filter(([id]) => id.startsWith(owner)).map(([, draft]) => draft),
    find: (key) => store.state.drafts.get(idOf(key)),
    set(key, draft) {
      const changed = new Map(store.state.drafts);
      if (draft) changed.set(idOf(key), draft);
      else changed.delete(idOf(key));
      store.update({ drafts: changed });
    },
  };
}
