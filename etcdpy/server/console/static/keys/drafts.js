// Unsaved edits. They live outside the components, so that they survive navigation, a change of
// member and an expired login. They can hold secrets, so the browser never stores them.
//
// A draft is {key, name, base, encoding, text, original, isMasked, ttl, originalTtl, lease,
// unconfirmed}. `base` is the record that the edit started from, or null. A new key has a `key` of
// null and its escaped name in `name`. `ttl` is the text of a v2 key's TTL, or null until the user
// changes it. `unconfirmed` is the value of the last save whose result is unknown, or null.

import { loginFor, session } from "../lib/session.js";
import { Store, useStore } from "../lib/store.js";

const store = new Store({ drafts: new Map() });

export function isChanged(draft) {
  return draft.text !== draft.original || draft.ttl !== null;
}

window.addEventListener("beforeunload", (event) => {
  if (session.state.isClosing) return; // staying would keep what the login has loaded
  if ([...store.state.drafts.values()].some(isChanged)) event.preventDefault();
});

function ownerOf(api, user = null) {
  return JSON.stringify([api, user]);
}

// A guest often logs in because saving was denied, so the guest's drafts pass to that user.
session.subscribe((state) => {
  const drafts = new Map(store.state.drafts);
  for (const api of ["v2", "v3"].filter((name) => loginFor(state, name))) {
    for (const [id, draft] of store.state.drafts) {
      const adopted = ownerOf(api, loginFor(state, api).user) + JSON.stringify(draft.key);
      if (!id.startsWith(ownerOf(api)) || drafts.has(adopted)) continue;
      drafts.delete(id);
      drafts.set(adopted, draft);
    }
  }
  store.update({ drafts });
});

/** Return the current user's drafts for one API, as {all, find, set}. Setting null discards one. */
export function useDrafts(api) {
  const { drafts } = useStore(store);
  const owner = ownerOf(api, loginFor(session.state, api)?.user);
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
