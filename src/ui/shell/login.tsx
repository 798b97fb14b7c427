/** The login state and form. The form accepts a user's name and password, or the cluster's secret without a name. */

import type { VNode } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import type { WhoamiDocument } from '../../documents/status-json.ts';
import { Api, ApiError, type Credentials } from '../shared/api.ts';
import { Confirm } from '../shared/confirm.tsx';
import { ErrorNotice, Page } from '../shared/page.tsx';
import { type Polled, toApiError, usePoll } from '../shared/poll.ts';
import { dropDrafts, hasDrafts, type Session } from '../shared/session.ts';

const RELOAD_MS = 5000;
const LOGIN_ENDED = 'your login has ended because the password has changed or the user was removed; log in again';

interface LoginProps {
  /** Why the last login failed or ended. */
  readonly error: ApiError | null;
  onLogIn(credentials: Credentials): Promise<void>;
}

export function Login({ error, onLogIn }: LoginProps): VNode {
  const [isRunning, setRunning] = useState(false);
  const onSubmit = (event: SubmitEvent): void => {
    event.preventDefault();
    if (isRunning) return;
    const form = new FormData(event.currentTarget as HTMLFormElement);
    setRunning(true);
    void onLogIn({ name: `${form.get('name')}`.trim(), password: `${form.get('password')}` }).finally(() =>
      setRunning(false),
    );
  };
  return (
    <form class="card login" method="post" onSubmit={onSubmit}>
      <Page title="Log in" />
      <label>
        User name
        <input name="name" autocomplete="username" autocapitalize="none" aria-describedby="secret-hint" />
      </label>
      <p id="secret-hint" class="hint">
        To log in with the cluster's secret, leave the name empty.
      </p>
      <label>
        Password or secret
        <input name="password" type="password" autocomplete="current-password" required />
      </label>
      {!isSecureContext && <p class="hint">This connection is not encrypted, so the password is sent in plain text.</p>}
      <ErrorNotice error={error} />
      <button type="submit" class="primary" aria-disabled={isRunning}>
        Log in
      </button>
    </form>
  );
}

/** The button that logs out. It asks first if that would discard a draft. */
export function LogOut({ onLogOut }: { onLogOut(): void }): VNode {
  const [isAsking, setAsking] = useState(false);
  return (
    <>
      <button type="button" onClick={() => (hasDrafts() ? setAsking(true) : onLogOut())}>
        Log out
      </button>
      {isAsking && (
        <Confirm
          title="Discard your drafts?"
          action="Discard and log out"
          onConfirm={async () => onLogOut()}
          onClose={() => setAsking(false)}
        >
          <p>You have edited keys without saving them. Logging out discards those drafts.</p>
        </Confirm>
      )}
    </>
  );
}

export interface LoginState {
  readonly whoami: Polled<WhoamiDocument>;
  readonly session: Session | null;
  /** Why the last login failed or ended. */
  readonly error: ApiError | null;
  logIn(credentials: Credentials): Promise<void>;
  /** Null if the user has entered no credentials, as with a client certificate or a node without logins. */
  readonly logOut: (() => void) | null;
}

/** Finds out whether the node requires a login, logs in and out, and keeps the user's permissions up to date. */
export function useLogin(): LoginState {
  const [credentials, setCredentials] = useState<Credentials | null>(null);
  const [error, setError] = useState<ApiError | null>(null);
  const api = useMemo(
    () =>
      new Api(credentials, (rejection) => {
        setCredentials((current) => (current === credentials ? null : current));
        // The node accepted these credentials earlier, so its message about a wrong password would be misleading.
        if (credentials !== null) setError(new ApiError(rejection.status, rejection.code, LOGIN_ENDED));
        else setError((current) => current ?? rejection);
      }),
    [credentials],
  );
  const whoami = usePoll(credentials === null ? 'anonymous' : `user ${credentials.name}`, RELOAD_MS, (signal) =>
    api.json<WhoamiDocument>('whoami', { signal }),
  );
  const user = whoami.data?.user ?? null;
  const session = useMemo(() => user && { api, user }, [api, user]);

  const logIn = async (given: Credentials): Promise<void> => {
    try {
      await new Api(given, setError).json('whoami');
      setError(null);
      setCredentials(given);
    } catch (failure) {
      setError(toApiError(failure));
    }
  };
  const logOut = (): void => {
    dropDrafts();
    setCredentials(null);
  };
  return { whoami, session, error, logIn, logOut: credentials && logOut };
}
