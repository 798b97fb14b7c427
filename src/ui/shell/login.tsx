/** The login form. It accepts a user's name and password, or the cluster's secret without a name. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { ApiError, Credentials } from '../shared/api.ts';
import { ErrorNotice, Page } from '../shared/page.tsx';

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
