/** The frame around all views: the header with the navigation, the login, and the choice of the view by URL. */
import type { ComponentChildren, VNode } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { printable } from '../../base/printable.ts';
import { StatusProvider } from '../cluster/cluster-status.tsx';
import { ClusterView } from '../cluster/cluster-view.tsx';
import { KeysView } from '../keys/keys-view.tsx';
import { LocksView } from '../locks/locks-view.tsx';
import { SchedulesView } from '../schedules/schedules-view.tsx';
import { Empty, Live, Notice, Page, UserText } from '../shared/page.tsx';
import { linkTo, type Route, useRoute } from '../shared/route.ts';
import { SessionContext } from '../shared/session.ts';
import { TopView } from '../top/top-view.tsx';
import { HeaderHealth, StaleGuard } from './health.tsx';
import { Login, type LoginState, LogOut, useLogin } from './login.tsx';

/** Each view handles the routes whose path starts with its own. */
const VIEWS = [
  { path: 'cluster', label: 'Cluster', View: ClusterView },
  { path: 'locks', label: 'Locks', View: LocksView },
  { path: 'keys', label: 'Keys', View: KeysView },
  { path: 'schedules', label: 'Schedules', View: SchedulesView },
  { path: 'top', label: 'Top', View: TopView },
] as const;

export function Shell(): VNode {
  const login = useLogin();
  const route = useRoute();
  if (login.session === null) return <LoggedOut {...login} />;
  const current = VIEWS.find(({ path }) => path === route.path.split('/')[0]);
  const { name } = login.session.user;
  return (
    <SessionContext.Provider value={login.session}>
      <StatusProvider>
        <Header>
          <nav aria-label="Views">
            {VIEWS.map((view) => (
              <a key={view.path} href={linkTo(view.path)} aria-current={view === current ? 'page' : undefined}>
                {view.label}
              </a>
            ))}
          </nav>
          <div class="account">
            <HeaderHealth />
            {name !== null && <UserText text={name} />}
            {login.logOut && <LogOut onLogOut={login.logOut} />}
          </div>
        </Header>
        <Main route={route}>
          <StaleGuard>{current ? <current.View route={route} /> : <NotFound />}</StaleGuard>
        </Main>
      </StatusProvider>
    </SessionContext.Provider>
  );
}

function LoggedOut({ whoami, error, logIn }: LoginState): VNode {
  return (
    <>
      <Header />
      <main>
        <Live polled={whoami}>
          {({ acceptsLogins, reason = '' }) =>
            acceptsLogins ? (
              <Login error={error} onLogIn={logIn} />
            ) : (
              <Page title="No access">
                <Notice tone="warning">{printable(reason)}</Notice>
              </Page>
            )
          }
        </Live>
      </main>
    </>
  );
}

function Header({ children }: { readonly children?: ComponentChildren }): VNode {
  return (
    <header>
      <a class="brand" href={linkTo('cluster')}>
        <img src="icon.svg" alt="" width="24" height="24" />
        keyval
      </a>
      {children}
    </header>
  );
}

/** Takes the focus when another view opens, as a page load would reset it. */
function Main({ route, children }: { readonly route: Route; readonly children: ComponentChildren }): VNode {
  const main = useRef<HTMLElement>(null);
  const shownPath = useRef(route.path);
  useEffect(() => {
    if (shownPath.current === route.path) return;
    shownPath.current = route.path;
    scrollTo(0, 0);
    main.current?.focus({ preventScroll: true });
  }, [route.path]);
  return (
    <main ref={main} tabIndex={-1}>
      {children}
    </main>
  );
}

function NotFound(): VNode {
  return (
    <Page title="Page not found">
      <Empty>
        The dashboard has no view at this address. <a href={linkTo('cluster')}>Show the cluster</a>
      </Empty>
    </Page>
  );
}
