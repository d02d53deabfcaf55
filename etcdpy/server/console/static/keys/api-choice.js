// Which API the key browser shows. The two have separate keys, which surprises new users.

import { plural } from "../lib/format.js";
import { html, useRef } from "../lib/preact.js";
import { findReporter, useReport } from "../lib/report.js";
import { navigate } from "../lib/router.js";
import { useSession } from "../lib/session.js";
import { recall, remember } from "../lib/store.js";
import { Button } from "../ui/components.js";

/** Return the number of keys as {v2, v3}, or null until the report has arrived or failed. */
function useKeyCounts() {
  const { report, error } = useReport();
  if (!report && !error) return null;
  const member = findReporter(report);
  return { v2: member?.v2_keys ?? 0, v3: member?.keys ?? 0 };
}

/** Show an API, now and whenever a link names none. */
export function chooseApi(api) {
  remember("localStorage", "api", api);
  navigate("/keys", { api });
}

/**
 * Return the API of the link, or the only one that the user has logged in to, or the last one
 * chosen, or the one with more keys. Return null while that is unknown.
 */
export function useApi(linked) {
  const session = useSession();
  const counts = useKeyCounts();
  const fuller = useRef(null);
  // The first keys decide, so that later writes never switch the page.
  if (counts?.v2 || counts?.v3) fuller.current ??= counts.v2 > counts.v3 ? "v2" : "v3";
  const { info } = session;
  const isLocked = (api) => info[api].has_auth && !session[api] && !info.certificate_name;
  if (!info.v2.is_served) return "v3";
  if (linked) return linked === "v2" ? "v2" : "v3";
  if (info.v2.has_auth !== info.v3.has_auth) return info.v2.has_auth ? "v2" : "v3";
  if (isLocked("v3")) return "v2";
  if (isLocked("v2") && session.v3) return "v3";
  return recall("localStorage", "api") ?? fuller.current ?? (counts && "v3");
}

/** What to do next where `api` has no keys. */
export function OtherApiHint({ api }) {
  const other = api === "v2" ? "v3" : "v2";
  const { info } = useSession();
  const count = useKeyCounts()?.[other];
  if (!count || !info.v2.is_served) return "Keys appear here as clients write them.";
  return html`
    <p>The ${other} API has separate keys, and holds ${plural(count, "key")}.</p>
    <${Button} onClick=${() => chooseApi(other)}>Show the ${other} keys<//>
  `;
}
