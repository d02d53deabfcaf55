// Starts the console.

import { html, render } from "./lib/preact.js";
import { startReports } from "./lib/report.js";
import { navigate } from "./lib/router.js";
import { session } from "./lib/session.js";
import { startTheme } from "./lib/theme.js";
import { App } from "./ui/app.js";

startTheme();
// In `etcdpy play`, an address without a route opens the playground.
session.subscribe(() => {
  if (session.state.info?.is_play && !location.hash) navigate("/play", {}, { replace: true });
});
startReports();
render(html`<${App} />`, document.getElementById("app"));
document.getElementById("startup").remove();
