// Starts the console.

import { html, render } from "./lib/preact.js";
import { startReports } from "./lib/report.js";
import { startTheme } from "./lib/theme.js";
import { App } from "./ui/app.js";

startTheme();
startReports();
render(html`<${App} />`, document.getElementById("app"));
