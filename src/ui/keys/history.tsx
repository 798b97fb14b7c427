/** The history of a key: its previous versions, their differences, and the button that restores one. */
import { h, type VNode } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import { recordPrefixOf } from '../../base/history-keys.ts';
import type { HistoryDocument, KeyVersion } from '../../documents/key-json.ts';
import { ApiError } from '../shared/api.ts';
import { decodeUtf8, textToBytes } from '../shared/bytes.ts';
import { formatBytes, formatDate } from '../shared/format.ts';
import { Card, ErrorNotice, Live, Notice, UserText } from '../shared/page.tsx';
import { type Polled, toApiError, usePoll } from '../shared/poll.ts';
import { withQuery } from '../shared/query.ts';
import { may, useSession } from '../shared/session.ts';
import { ConfirmChange } from './confirm-change.tsx';
import { downloadKey, readVersion, rollBackKey, type StoredKey } from './key-requests.ts';
import { shortenKey } from './key-text.ts';
import { WriteError } from './parts.tsx';
import { defaultFormat, Value } from './value.tsx';
import { compareTexts, type Difference } from './value-diff.ts';

const LINE_STYLES = {
  '-': ['del', 'danger'],
  '+': ['ins', 'ok'],
  '@': ['span', 'neutral'],
  ' ': ['span', ''],
} as const;
const PART_TAGS = { same: 'span', changed: 'mark', omitted: 'i' } as const;
/** Why a version was not restored, by error code. */
const FAILURES: Readonly<Record<string, readonly [reason: string, advice: string]>> = {
  KV_CONFLICT: ['the key has changed', 'Check its current value, and restore the version again if you still want to.'],
  KV_NOT_FOUND: ['the history no longer has it', 'It has expired, or was purged or replaced by a newer version.'],
  KV_OUT_OF_MEMORY: [
    'the quota or the node is full',
    'Raise the limit and try again, or download the version. A purge of the history would delete it.',
  ],
};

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
      : { recording: false, versions: [] },
  );
  useEffect(() => {
    if (polled.data?.recording) polled.refresh();
  }, [current?.revision]);
  return polled;
}

interface KeyProps {
  readonly name: string;
  readonly current: StoredKey | null;
}

interface HistoryProps extends KeyProps {
  readonly history: Polled<HistoryDocument>;
  onChanged(): void;
}

/** Renders nothing unless the key has previous versions, or there is an error or a result to show. */
export function History({ name, current, history, onChanged }: HistoryProps): VNode | null {
  const { api } = useSession();
  // The confirmation and the result of a restore outlive their version, which can leave the history at any time.
  const [restoring, setRestoring] = useState<Restoring | null>(null);
  const [last, setLast] = useState<{ readonly id: string; readonly result: Result } | null>(null);
  const revision = current?.revision ?? '0';
  const isOutdated = (result: Result): boolean => !(result instanceof ApiError) && result.revision !== revision;
  useEffect(() => setLast((old) => (old && isOutdated(old.result) ? null : old)), [revision]);
  const shown = last && !isOutdated(last.result) ? last : null;
  const versions = history.data?.versions ?? [];
  if (versions.length === 0 && !history.error && !restoring && !shown) return null;

  const onRestore = (version: KeyVersion): void => {
    setLast(null);
    setRestoring({ version, replaced: current });
  };
  const restore = async ({ version, replaced }: Restoring): Promise<void> => {
    const restored = rollBackKey(api, name, version.revision, replaced?.revision ?? null);
    setLast({ id: idOf(version), result: await restored.then((revision) => ({ revision }), toApiError) });
    onChanged();
    history.refresh();
  };
  const outcome = shown && <Outcome name={name} result={shown.result} />;
  return (
    <Card title="History">
      {versions[0] && !history.data?.recording && (
        <Notice tone="warning">
          <strong>Recording has stopped.</strong> Changes of this key are no longer saved. These versions remain until
          they expire.
        </Notice>
      )}
      <Live polled={history}>
        {() => (
          <div>
            {versions.map((version, index) => (
              <Version
                key={idOf(version)}
                {...{ name, current, version }}
                newer={versions.slice(0, index).filter(({ bytes }) => bytes !== undefined)}
                outcome={shown?.id === idOf(version) ? outcome : null}
                onRestore={() => onRestore(version)}
              />
            ))}
          </div>
        )}
      </Live>
      {shown && !versions.map(idOf).includes(shown.id) && outcome}
      {restoring && (
        <ConfirmChange
          {...{ name, history }}
          replaced={restoring.replaced}
          title="Restore this version?"
          action={restoring.version.revision === '0' ? 'Delete key' : 'Restore version'}
          onConfirm={() => restore(restoring)}
          onClose={() => setRestoring(null)}
        >
          <p>
            <UserText text={shortenKey(name)} /> {describeRestore(restoring)}
          </p>
        </ConfirmChange>
      )}
    </Card>
  );
}

/** The revision alone is not unique, because every absence has the revision 0. */
function idOf({ revision, replacedAtMs }: KeyVersion): string {
  return `${revision} ${replacedAtMs}`;
}

/** The error of a restore, or the key's new revision. */
type Result = ApiError | { readonly revision: string };

interface Restoring {
  readonly version: KeyVersion;
  /** The state of the key when the user opened the confirmation. Live updates do not change it. */
  readonly replaced: StoredKey | null;
}

function describeRestore({ version: { revision }, replaced }: Restoring): string {
  const effect = revision === '0' ? 'be deleted' : `get the value of revision ${revision}, without a TTL,`;
  return `will ${effect} if it still ${replaced === null ? 'does not exist' : `has revision ${replaced.revision}`}.`;
}

interface VersionProps extends KeyProps {
  readonly version: KeyVersion;
  /** The later versions that have a value. */
  readonly newer: readonly KeyVersion[];
  readonly outcome: VNode | null;
  onRestore(): void;
}

function Version(props: VersionProps): VNode {
  const { revision, replacedAtMs, bytes, hadTtl } = props.version;
  const [isOpen, setOpen] = useState(false);
  const unsaved = hadTtl ? 'Had a TTL, not saved' : 'Absent';
  return (
    <details class="key-version" onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        Until {formatDate(replacedAtMs)}{' '}
        <span class="hint">{bytes === undefined ? unsaved : `${formatBytes(bytes)}, revision ${revision}`}</span>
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

function OpenVersion({ name, current, version, newer, outcome, onRestore }: VersionProps): VNode {
  const { api, user } = useSession();
  /** The revision to compare with, or else `current` or `none`. */
  const [choice, setChoice] = useState(current === null ? 'none' : 'current');
  const [downloadError, setDownloadError] = useState<ApiError | null>(null);
  const other = newer.find(({ revision }) => revision === choice);
  const [saved, savedOther] = [useVersion(name, version), useVersion(name, other)];
  const hasValue = version.bytes !== undefined;
  const onDownload = (): Promise<void> =>
    downloadKey(api, name, version.revision)
      .then(() => null, toApiError)
      .then(setDownloadError);
  return (
    <div class="stack">
      <div class="heading">
        {hasValue ? (
          <label>
            Compare with
            <select value={choice} onChange={(event) => setChoice(event.currentTarget.value)}>
              <option value="none">Nothing (show this value)</option>
              <option value="current">The current value</option>
              {newer.map(({ revision, replacedAtMs }) => (
                <option key={revision} value={revision}>
                  Until {formatDate(replacedAtMs)} (revision {revision})
                </option>
              ))}
            </select>
          </label>
        ) : version.hadTtl ? (
          <p>The key had a TTL or was ephemeral, so its value was not saved and cannot be restored.</p>
        ) : (
          <p>The key did not exist. In a version that keyval 0.5.0 saved, it may instead have had a TTL.</p>
        )}
        <div class="actions">
          {hasValue && (
            <button type="button" onClick={onDownload}>
              Download this version
            </button>
          )}
          {may(user, 'write', name) && (hasValue || (current !== null && !version.hadTtl)) && (
            <button type="button" class="danger" onClick={onRestore}>
              Restore
            </button>
          )}
        </div>
      </div>
      {outcome}
      <ErrorNotice error={downloadError ?? savedOther.error} />
      <Live polled={saved}>
        {(before) => before && <Comparison before={before} after={choice === 'current' ? current : savedOther.data} />}
      </Live>
    </div>
  );
}

function Outcome({ name, result }: { readonly name: string; readonly result: Result }): VNode {
  if (!(result instanceof ApiError))
    return <Notice tone="ok">{result.revision === '0' ? 'The key was deleted.' : 'The version was restored.'}</Notice>;
  const [reason, advice] = FAILURES[result.code] ?? [];
  if (reason === undefined) return <WriteError name={name} error={result} />;
  return (
    <Notice tone="danger">
      <strong>The version was not restored, because {reason}.</strong> {advice}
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
          {found.lines.map(({ sign, parts }, index) => {
            const [Tag, tone] = LINE_STYLES[sign];
            return (
              <Tag key={index} class={tone}>
                {sign} {parts.map(({ kind, text }) => h(PART_TAGS[kind], null, text))}
              </Tag>
            );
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
