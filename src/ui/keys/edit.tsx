/** The form that edits a key. It saves only over the revision that the user has seen, and never drops a draft itself. */
import type { VNode } from 'preact';
import { useRef, useState } from 'preact/hooks';
import { Confirm } from '../shared/confirm.tsx';
import { formatBytes } from '../shared/format.ts';
import { Card, Empty, Live, Notice, Page, UserText } from '../shared/page.tsx';
import { type DraftSlot, useDraftSlot, useSession } from '../shared/session.ts';
import { enteredTtlMs, NO_TTL, type TtlChoice, TtlField, useSave, ValueField } from './fields.tsx';
import { isConflict, PREVIEW_BYTES_MAX, readDetails, readKey, type StoredKey, writeKey } from './key-requests.ts';
import { Breadcrumbs, linkToKey, WriteError } from './parts.tsx';
import { defaultFormat, KeyProperties, useStoredKey, Value } from './value.tsx';
import { type Draft, findBrokenJson, hexDraft, textDraft } from './value-text.ts';

type Editable = StoredKey & { readonly value: Uint8Array };

interface Edit {
  /** The revision from which the draft started. */
  readonly base: Editable;
  readonly draft: Draft;
  readonly ttl: TtlChoice;
}

/** Returns the slot for the user's unsaved changes to a key. */
export function useEditSlot(name: string): DraftSlot<Edit> {
  return useDraftSlot<Edit>(`edit ${name}`);
}

/** Returns true if the value is loaded and is not a collection, which almost any change of its bytes would damage. */
export function isEditable(stored: StoredKey | null | undefined): stored is Editable {
  return Boolean(stored?.value) && !stored?.collection;
}

export function EditKey({ name }: { readonly name: string }): VNode {
  const polled = useStoredKey(name);
  const slot = useEditSlot(name);
  const first = useRef(slot.get()?.base ?? null);
  const [restarted, setRestarted] = useState<Editable | null>(null);
  if (first.current === null && isEditable(polled.data)) first.current = polled.data;
  const base = restarted ?? first.current;
  const onRestart = (stored: Editable): void => {
    slot.drop();
    setRestarted(stored);
    document.querySelector('main')?.focus();
  };
  return (
    <Page title="Edit key">
      <Breadcrumbs path={name} />
      {base === null ? (
        <Live polled={polled}>
          {(stored) => (
            <Empty>
              {stored === null
                ? 'This key does not exist.'
                : stored.collection
                  ? 'A Redis collection cannot be edited here. Use a Redis client.'
                  : `A value above ${formatBytes(PREVIEW_BYTES_MAX)} cannot be edited here.`}
            </Empty>
          )}
        </Live>
      ) : (
        <>
          <Editor key={base.revision} name={name} base={base} live={polled.data} onRestart={onRestart} />
          <Live polled={polled}>{() => null}</Live>
        </>
      )}
    </Page>
  );
}

interface EditorProps {
  readonly name: string;
  /** The revision from which the draft started. */
  readonly base: Editable;
  /** The latest state of the key, or undefined until it has been loaded. */
  readonly live: StoredKey | null | undefined;
  onRestart(stored: Editable): void;
}

function Editor({ name, base, live, onRestart }: EditorProps): VNode {
  const { api } = useSession();
  const slot = useEditSlot(name);
  const [edit, setEdit] = useState<Edit>(
    () =>
      slot.get() ?? { base, draft: textDraft(base.value) ?? hexDraft(base.value), ttl: { ...NO_TTL, mode: 'keep' } },
  );
  const { draft, ttl } = edit;
  const change = (changed: Partial<Edit>): void => {
    const next = { ...edit, ...changed };
    slot.set(next);
    setEdit(next);
  };
  /** The key as it was after the last rejected write. It is not live, so the user overwrites only what is shown. */
  const [conflict, setConflict] = useState<{ readonly current: StoredKey | null } | null>(null);
  /** The save that waits for confirmation, because it replaces valid JSON with invalid JSON. */
  const [doubt, setDoubt] = useState<{ readonly expected: StoredKey | null; readonly problem: string } | null>(null);
  const { isRunning, error, save } = useSave();

  /** A write replaces the TTL, so keeping it means reading what remains of it just before the write. */
  const ttlMsOver = async (expected: StoredKey | null): Promise<number | undefined> => {
    if (ttl.mode !== 'keep') return enteredTtlMs(ttl);
    return expected === null ? undefined : (await readDetails(api, name, false))?.ttlMs;
  };
  const saveOver = (expected: StoredKey | null): void =>
    void save(name, draft, async (value) => {
      try {
        await writeKey(api, name, value, expected?.revision ?? null, await ttlMsOver(expected));
        slot.drop();
      } catch (failure) {
        if (isConflict(failure)) setConflict({ current: await readKey(api, name, null) });
        throw failure;
      }
    });
  const checkAndSave = (expected: StoredKey | null): void => {
    const problem = findBrokenJson(expected?.value ?? base.value, draft);
    if (problem === null) saveOver(expected);
    else if (!isRunning) setDoubt({ expected, problem });
  };
  const onSubmit = (event: SubmitEvent): void => {
    event.preventDefault();
    checkAndSave(base);
  };
  const form = useRef<HTMLFormElement>(null);
  const current = conflict?.current ?? null;
  /** The TTL that remained when editing started may be only milliseconds, so a key that is gone has none to keep. */
  const hasLostTtl = conflict !== null && current === null && base.ttlMs !== undefined;
  const keepLabel = (live ?? base).ttlMs ? 'Keep the remaining TTL' : 'Keep (no TTL)';
  const hasChanged = live !== undefined && live?.revision !== base.revision;
  const onOverwrite = (): void => {
    if (form.current?.reportValidity()) checkAndSave(current);
  };
  return (
    <>
      <form ref={form} class="card key-form" onSubmit={onSubmit}>
        <ValueField draft={draft} onChange={(next) => change({ draft: next })} />
        <TtlField ttl={ttl} keepLabel={hasLostTtl ? undefined : keepLabel} onChange={(next) => change({ ttl: next })} />
        {!isConflict(error) && <WriteError name={name} error={error} />}
        <div class="actions">
          <button type="submit" class="primary" aria-disabled={isRunning}>
            Save
          </button>
          <a class="button" href={linkToKey(name)} onClick={slot.drop}>
            Cancel
          </a>
          <span class="hint" role="status">
            {conflict === null && hasChanged && 'The key has changed since you started editing.'}
          </span>
        </div>
        {conflict !== null && (
          <Notice tone="danger">
            <strong>Your draft was not saved,</strong> because the key has{' '}
            {current === null ? 'expired or been deleted' : `changed to revision ${current.revision}`}. Choose below how
            to continue.
          </Notice>
        )}
      </form>
      {doubt !== null && (
        <Confirm
          title="Save invalid JSON?"
          action="Save anyway"
          onConfirm={async () => saveOver(doubt.expected)}
          onClose={() => setDoubt(null)}
        >
          <p>The previous value is valid JSON, but your draft is not. Programs that read this key may fail.</p>
          <p>
            <UserText text={doubt.problem} />
          </p>
        </Confirm>
      )}
      {conflict !== null && (
        <Card title="Current value">
          {current === null ? (
            <p>
              The key does not exist.
              {hasLostTtl && ttl.mode === 'keep' && ' To create it again, first choose its time to live above.'}
            </p>
          ) : (
            <>
              <KeyProperties stored={current} />
              <Value stored={current} format={defaultFormat(current)} />
            </>
          )}
          <div class="actions">
            <button type="button" class="danger" aria-disabled={isRunning} onClick={onOverwrite}>
              {current === null ? 'Create it again with my draft' : 'Overwrite it with my draft'}
            </button>
            {isEditable(current) && (
              <button type="button" onClick={() => onRestart(current)}>
                Discard my draft and edit this value
              </button>
            )}
          </div>
        </Card>
      )}
    </>
  );
}
