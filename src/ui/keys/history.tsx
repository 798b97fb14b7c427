/** The history of a key: its previous versions, their differences, and the button that restores one. */
import type { VNode } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import { recordPrefixOf } from '../../base/history-keys.ts';
import type { HistoryDocument, KeyVersion } from '../../documents/key-json.ts';
import type { ApiError } from '../shared/api.ts';
import { decodeUtf8, textToBytes } from '../shared/bytes.ts';
import { Confirm } from '../shared/confirm.tsx';
import { formatBytes, formatDate } from '../shared/format.ts';
import { Card, ErrorNotice, Live, Notice, UserText } from '../shared/page.tsx';
import { type Polled, toApiError, usePoll } from '../shared/poll.ts';
import { withQuery } from '../shared/query.ts';
import { may, useSession } from '../shared/session.ts';
import { downloadKey, isConflict, readVersion, rollBackKey, type StoredKey } from './key-requests.ts';
import { shortenKey } from './key-text.ts';
import { linkToKey, WriteError } from './parts.tsx';
import { defaultFormat, Value } from './value.tsx';
import { compareTexts, type Difference } from './value-diff.ts';

const NO_HISTORY: HistoryDocument = { recording: false, versions: [] };
const LINE_STYLES = {
  '-': ['del', 'danger'],
  '+': ['ins', 'ok'],
  '@': ['span', 'neutral'],
  ' ': ['span', ''],
} as const;

/** A key without a history is only checked for a new policy, and a saved value never changes. */
const historyReloadMs = ({ recording, versions }: HistoryDocument): number =>
  recording || versions[0] ? 5000 : 60_000;
const versionReloadMs = (): number => 86_400_000;

/** Polls a key's history. While a policy records the key, each change of `current` also reloads it. */
export function useHistory(key: string, current: StoredKey | null | undefined): Polled<HistoryDocument> {
  const { api } = useSession();
  const polled = usePoll(key, historyReloadMs, async (signal) =>
    recordPrefixOf(textToBytes(key))
      ? api.json<HistoryDocument>(withQuery('history', { key }), { signal })
      : NO_HISTORY,
  );
  useEffect(() => {
    if (polled.data?.recording) polled.refresh();
  }, [current?.revision]);
  return polled;
}

/** Links to the page of a key that no listing shows, if the key has a history. */
export function DeletedKey({ name }: { readonly name: string }): VNode | null {
  if (!useHistory(name, null).data?.versions[0]) return null;
  return (
    <Notice tone="info">
      The key <UserText text={shortenKey(name)} /> no longer exists. <a href={linkToKey(name)}>Open its history</a>
    </Notice>
  );
}

interface KeyProps {
  readonly name: string;
  readonly current: StoredKey | null;
}

interface HistoryProps extends KeyProps {
  readonly history: Polled<HistoryDocument>;
  onChanged(): void;
}

/** Renders nothing unless the key has previous versions. */
export function History({ name, current, history, onChanged }: HistoryProps): VNode | null {
  /** The result of the last action. It outlives its version, which a restore can push out of a full history. */
  const [last, setLast] = useState<{ readonly id: string; readonly outcome: Result } | null>(null);
  const versions = history.data?.versions ?? [];
  if (versions.length === 0) return null;
  const onOutcome = (id: string, outcome: Result): void => {
    setLast({ id, outcome });
    onChanged();
    history.refresh();
  };
  return (
    <Card title="History">
      <Live polled={history}>
        {() => (
          <div>
            {versions.map((version, index) => (
              <Version
                key={idOf(version)}
                {...{ name, current, version }}
                newer={versions.slice(0, index).filter(({ bytes }) => bytes !== undefined)}
                outcome={last?.id === idOf(version) ? last.outcome : null}
                onOutcome={(outcome) => onOutcome(idOf(version), outcome)}
              />
            ))}
          </div>
        )}
      </Live>
      {last && !versions.map(idOf).includes(last.id) && <Outcome name={name} outcome={last.outcome} />}
    </Card>
  );
}

/** The revision alone is not unique, because every absence has the revision 0. */
function idOf({ revision, replacedAtMs }: KeyVersion): string {
  return `${revision} ${replacedAtMs}`;
}

type Result = ApiError | 'restored' | null;

interface VersionProps extends KeyProps {
  readonly version: KeyVersion;
  /** The later versions that have a value. */
  readonly newer: readonly KeyVersion[];
  readonly outcome: Result;
  onOutcome(outcome: Result): void;
}

function Version(props: VersionProps): VNode {
  const { revision, replacedAtMs, bytes } = props.version;
  const [isOpen, setOpen] = useState(false);
  return (
    <details class="key-version" onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        Until {formatDate(replacedAtMs)}{' '}
        <span class="hint">{bytes === undefined ? 'Absent' : `${formatBytes(bytes)}, revision ${revision}`}</span>
      </summary>
      {isOpen && <OpenVersion {...props} />}
    </details>
  );
}

/** Loads a saved value. The data is null if there is no `version`, or if the key was absent. */
function useVersion(name: string, version: KeyVersion | undefined): Polled<StoredKey | null> {
  const { api } = useSession();
  return usePoll(`${version?.revision}`, versionReloadMs, async (signal) =>
    version ? readVersion(api, name, version, signal) : null,
  );
}

function OpenVersion({ name, current, version, newer, outcome, onOutcome }: VersionProps): VNode {
  const { api, user } = useSession();
  /** The revision to compare with, or else `current` or `none`. */
  const [choice, setChoice] = useState(current === null ? 'none' : 'current');
  /** The state of the key when the user opened the confirmation. Live updates do not change it. */
  const [replacing, setReplacing] = useState<StoredKey | null>();
  const other = newer.find(({ revision }) => revision === choice);
  const [saved, savedOther] = [useVersion(name, version), useVersion(name, other)];
  const hasValue = version.bytes !== undefined;
  const onFailure = (failure: unknown): void => onOutcome(toApiError(failure));
  const restore = (seen: StoredKey | null): Promise<void> =>
    rollBackKey(api, name, version.revision, seen?.revision ?? null).then(() => onOutcome('restored'), onFailure);
  const onRestore = (): void => {
    onOutcome(null);
    setReplacing(current);
  };
  return (
    <div class="stack">
      <div class="heading">
        {hasValue ? (
          <label>
            Compare with
            <select value={choice} onChange={(event) => setChoice(event.currentTarget.value)}>
              <option value="none">Nothing (show this value)</option>
              <option value="current">The current value</option>
              {newer.map(({ revision }) => (
                <option key={revision} value={revision}>
                  Revision {revision}
                </option>
              ))}
            </select>
          </label>
        ) : (
          <p>The key did not exist, or it had a TTL or was ephemeral.</p>
        )}
        <div class="actions">
          {hasValue && (
            <button type="button" onClick={() => downloadKey(api, name, version.revision).catch(onFailure)}>
              Download this version
            </button>
          )}
          {may(user, 'write', name) && (hasValue || current !== null) && (
            <button type="button" class="danger" onClick={onRestore}>
              Restore
            </button>
          )}
        </div>
      </div>
      <Outcome name={name} outcome={outcome} />
      <ErrorNotice error={savedOther.error} />
      <Live polled={saved}>
        {(before) => before && <Comparison before={before} after={choice === 'current' ? current : savedOther.data} />}
      </Live>
      {replacing !== undefined && (
        <Confirm
          title="Restore this version?"
          action={hasValue ? 'Restore version' : 'Delete key'}
          onConfirm={() => restore(replacing)}
          onClose={() => setReplacing(undefined)}
        >
          <p>
            <UserText text={shortenKey(name)} /> will{' '}
            {hasValue ? `get the value of revision ${version.revision}, without a TTL,` : 'be deleted'} if it still{' '}
            {replacing === null ? 'does not exist' : `has revision ${replacing.revision}`}.
          </p>
        </Confirm>
      )}
    </div>
  );
}

function Outcome({ name, outcome }: { readonly name: string; readonly outcome: Result }): VNode {
  if (outcome === 'restored') return <Notice tone="ok">The version was restored.</Notice>;
  if (!isConflict(outcome)) return <WriteError name={name} error={outcome} />;
  return (
    <Notice tone="danger">
      <strong>The version was not restored, because the key has changed.</strong> Check its current value, and restore
      the version again if you still want to.
    </Notice>
  );
}

/** Shows the changes from `before` to `after`, or else the value of `before` and why it has no comparison. */
function Comparison({ before, after }: { before: StoredKey; after: StoredKey | null | undefined }): VNode {
  const [found, format] = useMemo(
    () => [after && compare(before, after), defaultFormat(before)] as const,
    [before, after?.revision],
  );
  if (!found || typeof found === 'string')
    return (
      <>
        {found && <p class="hint">{found}</p>}
        <Value stored={before} format={format} label={`Value of revision ${before.revision}`} />
      </>
    );
  return (
    <>
      <p class="hint">
        Lines with - are only in this version, and lines with + are only in the newer one.
        {found.isJson && ' Both values are formatted as JSON.'}
      </p>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users must be able to focus a region to scroll it */}
      <section class="key-value key-diff" aria-label={`Changes since revision ${before.revision}`} tabIndex={0}>
        <pre>
          {found.lines.map((line, index) => {
            const [Tag, tone] = LINE_STYLES[line[0] as keyof typeof LINE_STYLES];
            return <Tag key={index} class={tone}>{`${line[0]} ${line.slice(1)}`}</Tag>;
          })}
        </pre>
      </section>
    </>
  );
}

/** Returns the difference between two values, or the reason why none is shown. */
function compare(before: StoredKey, after: StoredKey): Difference | string {
  if (before.value === null || after.value === null) return 'The values are too large to compare.';
  const [from, to] = [decodeUtf8(before.value), decodeUtf8(after.value)];
  if (from === null || to === null || before.collection || after.collection) return 'Only text values can be compared.';
  if (from === to) return 'The values are identical.';
  return compareTexts(from, to) ?? 'The values differ too much to compare, so this version is shown alone.';
}
