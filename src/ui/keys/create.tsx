/** The form that creates a key. It never overwrites an existing one. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { Notice, Page, UserText } from '../shared/page.tsx';
import { useSession } from '../shared/session.ts';
import { enteredTtlMs, NO_TTL, TtlField, ValueField } from './fields.tsx';
import { isConflict, writeKey } from './key-requests.ts';
import { escapeKey, fitsInUrl, folderOf, parseKey, shortenKey } from './key-text.ts';
import { Breadcrumbs, linkToKey, linkToPrefix, TooLong, WriteError } from './parts.tsx';
import { useSave } from './use-save.ts';
import type { Draft } from './value-text.ts';

export function CreateKey({ prefix }: { readonly prefix: string }): VNode {
  const { api } = useSession();
  const [typed, setTyped] = useState(escapeKey(prefix));
  const [submitted, setSubmitted] = useState('');
  const [draft, setDraft] = useState<Draft>({ format: 'text', text: '' });
  const [ttl, setTtl] = useState(NO_TTL);
  const { isRunning, error, save } = useSave();
  const key = parseKey(typed);

  const onSubmit = (event: SubmitEvent): void => {
    event.preventDefault();
    if (!fitsInUrl(key)) return;
    void save(key, draft, (value) => {
      setSubmitted(key);
      return writeKey(api, key, value, null, enteredTtlMs(ttl));
    });
  };
  return (
    <Page title="New key">
      <Breadcrumbs path={folderOf(prefix)} />
      <form class="card key-form" onSubmit={onSubmit}>
        <div class="key-field">
          <label>
            Key
            <input
              required
              aria-describedby="key-hint"
              autocomplete="off"
              autocapitalize="none"
              spellcheck={false}
              value={typed}
              onInput={(event) => setTyped(event.currentTarget.value)}
            />
          </label>
          <p id="key-hint" class="hint">
            Write any byte as <code>\xNN</code>, a line feed as <code>\n</code> and a backslash as <code>\\</code>.
          </p>
          {!fitsInUrl(key) && <TooLong what="key" />}
        </div>
        <ValueField draft={draft} onChange={setDraft} />
        <TtlField ttl={ttl} onChange={setTtl} />
        {isConflict(error) ? (
          <Notice tone="danger">
            The key{' '}
            <a href={linkToKey(submitted)}>
              <UserText text={shortenKey(submitted)} />
            </a>{' '}
            already exists and was not changed. Choose another name, or edit that key.
          </Notice>
        ) : (
          <WriteError name={submitted} error={error} />
        )}
        <div class="actions">
          <button type="submit" class="primary" aria-disabled={isRunning}>
            Create
          </button>
          <a class="button" href={linkToPrefix(folderOf(prefix))}>
            Cancel
          </a>
        </div>
      </form>
    </Page>
  );
}
