// The v2 folders that this session has deleted. v2 has no history, so the way back is a command
// that needs the deletion's log index, and leaving the folder's pane must not lose that.

import { html } from "../lib/preact.js";
import { session } from "../lib/session.js";
import { Store, useStore } from "../lib/store.js";
import { Button, Name, Notice } from "../ui/components.js";
import { nameOf } from "./bytes.js";

const store = new Store({ deletions: new Map() }); // the results of `removeFolder`, by path

function forgetAll() {
  store.update({ deletions: new Map() });
}

// The next person at this tab may not be allowed to see the folders' names.
session.subscribe((state) => state.isExpired && forgetAll());

export function rememberDeletion(path, deletion) {
  const hasCommand = deletion.deleted || deletion.error;
  if (hasCommand) store.update({ deletions: new Map(store.state.deletions).set(path, deletion) });
}

export function findDeletion(path) {
  return store.state.deletions.get(path) ?? null;
}

/** Links to the pane of each deleted folder, except for the `open` one, which shows its command. */
export function DeletedFolders({ open, linkTo }) {
  const paths = [...useStore(store).deletions.keys()].filter((path) => path !== open);
  return paths.length > 0 && html`
    <${Notice} actions=${html`<${Button} kind="quiet" icon="close" label="Dismiss" onClick=${forgetAll} />`}>
      <span class="row keys-unsaved">
        Deleted by mistake?
        ${paths.map((path) => html`
          <a href=${linkTo(path)}>Restore <${Name} text=${nameOf(path)} mono /></a>
        `)}
      </span>
    <//>
  `;
}
