// The frame of the console, which shows the login form or the current page.

import { PERMISSIONS_INTERVAL_MS, loadListableApis } from "../lib/accounts.js";
import { target } from "../lib/api.js";
import { useLoad } from "../lib/polling.js";
import {
  html, useEffect, useErrorBoundary, useLayoutEffect, useRef, useState,
} from "../lib/preact.js";
import { useRoute } from "../lib/router.js";
import { hasIdentity, needsLogin, useSession } from "../lib/session.js";
import { useStore } from "../lib/store.js";
import { Card, Empty, ErrorState, Notice, Placeholder } from "./components.js";
import { LoginDialog, LoginPage } from "./login.js";
import { Masthead } from "./masthead.js";
import { findRoute, loadPage, offeredRoutes } from "./routes.js";
import { ShortcutsDialog, useShortcuts } from "./shortcuts.js";

function Page({ route, params }) {
  const { data: Content, error } = useLoad(() => loadPage(route), []);
  const [crash, retry] = useErrorBoundary((thrown) => console.error(thrown));
  if (crash) return html`<${Card}><${ErrorState} error=${crash} onRetry=${retry} /><//>`;
  // The browser remembers a failed import until the page is reloaded.
  const reload = () => location.reload();
  if (error) return html`<${Card}><${ErrorState} error=${error} onRetry=${reload} /><//>`;
  return Content ? html`<${Content} params=${params} />` : html`<${Placeholder} />`;
}

function Main({ route, params }) {
  const state = useSession();
  const { member } = useStore(target);
  if (state.isClosing) return html`<${Placeholder} />`;
  if (route?.path === "/play" && state.info?.is_play !== false) {
    // This page must work while the selected member is down.
    return html`<${Page} key="play" route=${route} params=${params} />`;
  }
  if (!state.info) return html`<${Placeholder} />`;
  if (needsLogin(state)) return html`<${LoginPage} />`;
  if (!offeredRoutes(state.info).includes(route)) {
    return html`
      <${Card}>
        <${Empty} icon="search" title="Page not found"><a href="#/">Go to the overview</a><//>
      <//>
    `;
  }
  const key = `${route.path} ${state.epoch} ${member}`;
  return html`<${Page} key=${key} route=${route} params=${params} />`;
}

/** Returns the pages to navigate to. A link to the users page still says that it needs root. */
function usePermittedRoutes() {
  const state = useSession();
  const { info, epoch } = state;
  const intervalMs = hasIdentity(state) ? PERMISSIONS_INTERVAL_MS : 0;
  const { data: apis } = useLoad(async () => info && loadListableApis(), [info, epoch], intervalMs);
  const listed = offeredRoutes(info).filter(({ key }) => key);
  return listed.filter(({ path }) => path !== "/users" || apis?.length !== 0);
}

export function App() {
  const { path, params } = useRoute();
  const { info, hasFailedLogout } = useSession();
  const [dialog, setDialog] = useState(null);
  const main = useRef();
  const lastPath = useRef(path);
  const route = findRoute(path);
  const routes = usePermittedRoutes();
  useShortcuts(routes, () => setDialog("shortcuts"));
  useLayoutEffect(() => {
    // The page's modules load while the session does. `Page` reports a failure.
    if (route) loadPage(route).catch(() => {});
  }, [route]);
  useEffect(() => {
    document.title = [route?.title, info?.name, "etcdpy"].filter(Boolean).join(" · ");
  }, [route, info]);
  useEffect(() => {
    if (lastPath.current === path) return;
    lastPath.current = path;
    if (!main.current.contains(document.activeElement)) main.current.focus({ preventScroll: true });
    window.scrollTo(0, 0);
  }, [path]);
  const close = () => setDialog(null);
  function skip(event) {
    event.preventDefault(); // The fragment holds the route.
    main.current.focus();
  }
  return html`
    <a class="skip-link button primary" href="#main" onClick=${skip}>Skip to content</a>
    <${Masthead} routes=${routes} path=${path} onOpen=${setDialog} />
    <main id="main" class="main stack" tabindex="-1" ref=${main}>
      ${hasFailedLogout && html`
        <${Notice} tone="warn">
          This tab is logged out, but the cluster has not confirmed that your v3 token has ended. If
          somebody has copied the token, change your password.
        <//>
      `}
      <${Main} route=${route} params=${params} />
    </main>
    ${dialog === "shortcuts" && html`<${ShortcutsDialog} routes=${routes} onClose=${close} />`}
    ${dialog === "login" && html`<${LoginDialog} onClose=${close} />`}
  `;
}
