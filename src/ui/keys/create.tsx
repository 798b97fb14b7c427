/** The form that creates a key. It never overwrites an existing one. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { resolveEscapes } from '../../base/raw-text.ts';
import { escapeText } from '../shared/escape.ts';
import { Notice, Page, UserText } from '../shared/page.tsx';
import { may, useDraftSlot, useSession } from '../shared/session.ts';
import { enteredTtlMs, NO_TTL, type TtlChoice, TtlField, useSave, ValueField } from './fields.tsx';
import { isConflict, writeKey } from './key-requests.ts';
import { fitsInUrl, folderOf, shortenKey } from './key-text.ts';
import { Breadcrumbs, EscapeNote, linkToKey, linkToPrefix, TooLong, WriteError } from './parts.tsx';
import type { Draft } from './value-text.ts';

interface NewKey {
  readonly typed: string;
  readonly draft: Draft;
  readonly ttl: TtlChoice;
}

export function CreateKey({ prefix }: { readonly prefix: string }): VNode {
  const { api, user } = useSession();
  const slot = useDraftSlot<NewKey>(`new ${prefix}`);
  const blank: NewKey = { typed: escapeText(prefix), draft: { format: 'text', text: '' }, ttl: NO_TTL };
  const [fields, setFields] = useState(slot.get() ?? blank);
  const [submitted, setSubmitted] = useState('');
  const [isCreated, setCreated] = useState(false);
  const { isRunning, error, save } = useSave();
  const { typed, draft, ttl } = fields;
  const key = resolveEscapes(typed);

  const change = (changed: Partial<NewKey>): void => {
    const next = { ...fields, ...changed };
    slot.set(next);
    setFields(next);
  };
  const onSubmit = (event: SubmitEvent): void => {
    event.preventDefault();
    if (!fitsInUrl(key)) return;
    // A user who may be unable to open the key gets a confirmation on this form instead.
    const mayRead = may({ ...user, truncated: false }, 'read', key);
    void save(mayRead ? key : null, draft, async (value) => {
      setSubmitted(key);
      setCreated(false);
      await writeKey(api, key, value, null, enteredTtlMs(ttl));
      slot.drop();
      if (mayRead) return;
      setFields(blank);
      setCreated(true);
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
              onInput={(event) => change({ typed: event.currentTarget.value })}
            />
          </label>
          <p id="key-hint" class="hint">
            Write any byte as <code>\xNN</code>, a line feed as <code>\n</code> and a backslash as <code>\\</code>.
          </p>
          <EscapeNote typed={typed} />
          {!fitsInUrl(key) && <TooLong what="key" />}
        </div>
        <ValueField draft={draft} onChange={(next) => change({ draft: next })} />
        <TtlField ttl={ttl} onChange={(next) => change({ ttl: next })} />
        {isCreated && (
          <Notice tone="ok">
            The key <UserText text={shortenKey(submitted)} /> was created.
          </Notice>
        )}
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
          <a class="button" href={linkToPrefix(folderOf(prefix))} onClick={slot.drop}>
            Cancel
          </a>
        </div>
      </form>
    </Page>
  );
}
