// The header: navigation, the state of the connection, the user and the theme switch.

import { displayText } from "../lib/bytes.js";
import { formatClock } from "../lib/format.js";
import { logOut } from "../lib/login.js";
import { html } from "../lib/preact.js";
import { findReporter, isLeaderless, useReport } from "../lib/report.js";
import { apisWithoutLogin, needsLogin, useSession } from "../lib/session.js";
import { toggleTheme, useTheme } from "../lib/theme.js";
import { Button, Name, Notice } from "./components.js";
import { Icon, Mark } from "./icons.js";

function Connection() {
  const { report, error } = useReport();
  const { info } = useSession();
  if (error && !error.isDenied) {
    return html`<span class="connection is-lost wide-only"><${Icon} name="bad" />Offline</span>`;
  }
  if (!report) return null;
  const name = html`<${Name} value=${info.name} text=${findReporter(report)?.name} />`;
  if (isLeaderless(report)) {
    return html`
      <span class="connection is-lost wide-only">
        <${Icon} name="bad" /><span>No leader at ${name}</span>
      </span>
    `;
  }
  return html`
    <span class="connection wide-only"><${Icon} name="pulse" /><span>Live from ${name}</span></span>
  `;
}

function Banner() {
  const { report, error, updatedMs } = useReport();
  if (!error || error.isDenied) return null;
  return html`
    <div class="banner">
      <${Notice} tone="bad">
        <strong>${displayText(error.message)}.</strong>
        ${report && ` The data below is from ${formatClock(updatedMs)}.`} Retrying every second.
      <//>
    </div>
  `;
}

function Identity({ onLogIn }) {
  const state = useSession();
  if (needsLogin(state)) return null;
  const canLogIn = apisWithoutLogin(state).length > 0;
  const users = [...new Set([state.v3?.user, state.v2?.user].filter(Boolean))];
  const name = users.join(", ") || state.info?.certificate_name;
  return html`
    ${name && html`
      <span class="identity">
        <${Icon} name=${users.length ? "user" : "certificate"} />
        <span class="sr-only">Logged in as</span><${Name} value=${name} />
      </span>
    `}
    ${canLogIn && html`<${Button} onClick=${onLogIn}>Log in<//>`}
    ${users.length > 0 && html`
      <${Button} kind="quiet" icon="logout" label="Log out" onClick=${logOut} />
    `}
  `;
}

export function Masthead({ routes, path, onOpen }) {
  const isDark = useTheme() === "dark";
  return html`
    <header class="masthead">
      <div class="masthead-inner">
        <a class="brand" href="#/"><${Mark} />etcdpy</a>
        <nav class="nav" aria-label="Pages">
          ${routes.map((route) => html`
            <a href="#${route.path}" aria-current=${route.path === path ? "page" : undefined}>
              ${route.title}
            </a>
          `)}
        </nav>
        <div class="tools">
          <${Connection} />
          <${Identity} onLogIn=${() => onOpen("login")} />
          <${Button} kind="quiet" icon=${isDark ? "sun" : "moon"} onClick=${toggleTheme}
            label="Switch to the ${isDark ? "light" : "dark"} theme" />
          <${Button} kind="quiet" class="wide-only" icon="keyboard" label="Keyboard shortcuts"
            onClick=${() => onOpen("shortcuts")} />
        </div>
      </div>
      <${Banner} />
    </header>
  `;
}
