// The `etcdctl restore` commands that bring keys back from the continuous backup.

import { html } from "../lib/preact.js";
import { findReporter, useReport } from "../lib/report.js";
import { loginFor, useSession } from "../lib/session.js";
import { Loading } from "../ui/components.js";
import { encodeText, quoteForShell, unescapeBytes } from "./bytes.js";
import { Command } from "./curl.js";

/** The names of etcdctl's flags differ between the APIs. */
const FLAGS = {
  v2: { user: "--username", tls: "--ca-file, --cert-file and --key-file" },
  v3: { user: "--user", tls: "--cacert, --cert and --key" },
};
/** The members' own setting, which stands in for a URL that the report does not reveal. */
const BACKUP_VARIABLE = '"$ETCD_BACKUP_URL"';

function noteOn(backup) {
  if (!backup) return "This cluster reports no continuous backup.";
  if (!backup.url) return "Only root sees the backup's URL, so set ETCD_BACKUP_URL first.";
  return "Run it where the backup can be read. The backup is a few seconds behind.";
}

/** Return {etcdctl, from, notes}: a command's start, its `--from` flag, and what it cannot say. */
function useRestoring(api) {
  const login = loginFor(useSession(), api);
  const { report, error } = useReport();
  if (!report && !error) return null;
  // The page's own address can be that of a proxy which forwards only the console.
  const urls = findReporter(report)?.client_urls ?? [];
  const words = [`ETCDCTL_API=${api === "v2" ? 2 : 3} etcdctl`];
  if (urls.length) words.push(`--endpoints ${quoteForShell(unescapeBytes(urls.join(",")))}`);
  if (login) words.push(`${FLAGS[api].user} ${quoteForShell(encodeText(login.user))}`);
  const backupUrl = report?.backup?.url;
  const hasTls = urls.some((url) => url.startsWith("https:"));
  const notes = [
    login ? "The command asks for your password, and shows" : "The command shows",
    "the differences first.",
    report && noteOn(report.backup),
    hasTls && `Add ${FLAGS[api].tls} if the member needs them.`,
  ];
  return {
    etcdctl: words.join(" "),
    from: `--from ${backupUrl ? quoteForShell(unescapeBytes(backupUrl)) : BACKUP_VARIABLE}`,
    notes: notes.filter(Boolean).join(" "),
  };
}

/** `moment` is the flag that selects the keys in the backup. The children are further notes. */
function RestoreCommand({ api, name, moment, children }) {
  const restoring = useRestoring(api);
  if (!restoring) return html`<${Loading} />`;
  const flags = `${restoring.from} ${moment}`;
  const word = quoteForShell(name);
  const rest = name.startsWith("-") ? `${flags} -- ${word}` : `${word} ${flags}`;
  const text = `${restoring.etcdctl} restore ${rest}`;
  return html`
    <${Command} title="Restore from the backup" key=${text} text=${text} />
    <p class="muted">
      ${restoring.notes} For a snapshot file, give its path and no${" "}
      <code>${moment.split(" ")[0]}</code>. ${children}
    </p>
  `;
}

/** v2 has no history to restore from, so a command is the only way back. */
export function V2RestoreHelp({ path, moment }) {
  return html`<${RestoreCommand} api="v2" name=${path} moment=${moment} />`;
}

/** The command for a `key`, or else the keys with a `prefix`, whose history has been compacted. */
export function V3RestoreHelp({ selection: { key, prefix, isPrefix }, moment }) {
  const flag = moment?.deleted ? `--deleted ${moment.deleted}` : `--rev ${moment?.revision ?? "REVISION"}`;
  // Without --prefix, a name means that key and what is below it, and an empty one is an error.
  const needsPrefixFlag = !key && !prefix.endsWith("/");
  return html`
    <${RestoreCommand} api="v3" name=${prefix} moment=${needsPrefixFlag ? `${flag} --prefix` : flag}>
      ${key && "The command also covers the keys below this one."}
      ${!key && !isPrefix && "The command covers all keys with this prefix."}
    <//>
  `;
}
