/** Finds out whether the node requires a login, logs in and out, and keeps the user's permissions up to date. */
import { useMemo, useState } from 'preact/hooks';
import type { WhoamiDocument } from '../../documents/status-json.ts';
import { Api, ApiError, type Credentials } from '../shared/api.ts';
import { dropDrafts } from '../shared/drafts.ts';
import { type Polled, toApiError, usePoll } from '../shared/poll.ts';
import type { Session } from '../shared/session.ts';

const RELOAD_MS = 5000;
const LOGIN_ENDED = 'your login has ended because the password has changed or the user was removed; log in again';

export interface LoginState {
  readonly whoami: Polled<WhoamiDocument>;
  readonly session: Session | null;
  /** Why the last login failed or ended. */
  readonly error: ApiError | null;
  logIn(credentials: Credentials): Promise<void>;
  /** Null if the user has entered no credentials, as with a client certificate or a node without logins. */
  readonly logOut: (() => void) | null;
}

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
