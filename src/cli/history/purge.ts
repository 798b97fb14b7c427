/** `keyval history --purge` deletes the previous values of the selected keys, and has the nodes erase them (S41). */
import { counted } from '../../base/counted.ts';
import { commonName, purgeNameOf } from '../../base/purges.ts';
import { eraseDeletedValues, type NodeErasure } from '../../client/admin/erasure.ts';
import { forEachInBatches, skipEphemeralKey } from '../../client/requests/delete-prefix.ts';
import { KeyvalError } from '../../errors.ts';
import type { BytesClient } from '../shared/connection.ts';
import { type Format, oneLine, printResult } from '../shared/output.ts';
import { note, unlessReaderGone } from '../shared/streams.ts';
import type { Values } from '../shared/values.ts';
import { type ListedRecord, listRecords } from './listed-keys.ts';
import { noMatchText, type Selection, withState } from './selection.ts';

/** How long a node may make no progress by default. A backup in `behind` mode stores a delete only after 5 s. */
const PATIENCE_MS = 15_000;
const SLOW_MS = 10_000;
const NOT_REQUESTED = 'the cluster has not recorded the request';

export async function purge(client: BytesClient, selection: Selection, format: Format, values: Values): Promise<void> {
  const isDryRun = values.flag('dry-run');
  if (!isDryRun) client.dispatcher.announcements.add('purge-history', selection.name);
  const purged = await deleteRecords(client, selection, isDryRun);
  if (purged === 0) note(noMatchText(selection, 'version'));
  const [document, versions] = [{ ...selection.field, purged }, counted(purged, 'version')];
  if (isDryRun)
    return printResult(
      format,
      { ...document, dryRun: true },
      `nothing was purged; without --dry-run, this purges ${versions}`,
    );
  const { unconfirmed, left, failure } = await erase(client, values.durationMs('timeout') ?? PATIENCE_MS);
  await unlessReaderGone(printResult(format, { ...document, unconfirmed, left }, `purged ${versions}`));
  for (const { node, file } of left)
    note(
      node === null
        ? `${file} retains deleted values in its own files; PostgreSQL removes them from its tables with VACUUM FULL`
        : `${node} has left ${file}, which may contain the values; delete it unless you need it`,
    );
  for (const { node, reason } of unconfirmed) note(`${node} has not confirmed that it erased the values: ${reason}`);
  if (failure !== null) throw failure;
}

/** Marks the selected records as purged in the cluster map (Q16). Returns a test that excludes those saved too late. */
async function markRecords(client: BytesClient, selection: Selection): Promise<(record: ListedRecord) => boolean> {
  let name: string | undefined;
  let untilMs = -1;
  for await (const { key, timeMs } of listRecords(client, selection)) {
    const own = purgeNameOf(key);
    name = commonName(name ?? own, own);
    untilMs = Math.max(untilMs, timeMs);
  }
  try {
    if (name !== undefined) await client.admin().recordPurge({ name, untilMs });
  } catch (error) {
    if (!isTooOld(error as KeyvalError)) throw withState(error, 'nothing was purged');
    note('the cluster cannot record a purge before version 10, so do not roll these keys back to an earlier time');
  }
  return ({ key, timeMs }) => timeMs <= untilMs && purgeNameOf(key).startsWith(name ?? '');
}

/** Returns the number of records that it has deleted, or would delete. */
async function deleteRecords(client: BytesClient, selection: Selection, isDryRun: boolean): Promise<number> {
  const isMarked = isDryRun ? () => true : await markRecords(client, selection);
  let purged = 0;
  await forEachInBatches(listRecords(client, selection), async (record) => {
    if (!isMarked(record)) return;
    const { name, key } = record;
    const onError = (error: KeyvalError): boolean => {
      // The node's message names the record, which would mean little to the user.
      if (error.code !== 'KV_FORBIDDEN') return skipEphemeralKey(error);
      throw new KeyvalError(error.code, `the purge needs the permission 'write' for '${oneLine(key)}'`, {
        cause: error,
      });
    };
    if (isDryRun || (await client.delete(name).catch(onError))) purged += 1;
  }).catch((error: unknown) => {
    throw isDryRun
      ? error
      : withState(error, 'some versions may have been purged, and it is safe to repeat the command');
  });
  return purged;
}

interface Outcome {
  readonly unconfirmed: readonly Pick<NodeErasure, 'node' | 'reason'>[];
  /** The files that may still contain the values. A PostgreSQL store is listed by its name, without a node. */
  readonly left: readonly { readonly node: string | null; readonly file: string }[];
  readonly failure: KeyvalError | null;
}

async function erase(client: BytesClient, patienceMs: number): Promise<Outcome> {
  const slow = client.dispatcher.ports.timers.after(SLOW_MS, () =>
    note('the nodes are erasing their files, and continue if you stop this command'),
  );
  const [{ nodes }, result] = await Promise.all([
    client.status(),
    eraseDeletedValues(client.dispatcher, patienceMs).catch((error: KeyvalError) => error),
  ]).finally(() => slow.cancel());
  const stores = nodes.flatMap((one) => (one.state === 'up' && one.keptIn === 'store' ? (one.store?.name ?? []) : []));
  const database = stores.find((name) => !name.startsWith('sqlite:'));
  const left: Outcome['left'] = [
    ...(database === undefined ? [] : [{ node: null, file: database }]),
    ...(result instanceof Error ? [] : result.flatMap(({ node, files }) => files.map((file) => ({ node, file })))),
  ];
  const hasNoStore = nodes.some((one) => one.state === 'up' && one.store === undefined && one.partitions.primary > 0);
  // Only the nodes' own SQLite files can be erased, so any other cluster has nothing to confirm.
  if (database !== undefined || hasNoStore)
    return { unconfirmed: result instanceof Error ? [] : unconfirmedOf(result), left, failure: null };
  if (result instanceof Error) {
    const holders = nodes.filter((one) => one.state === 'down' || one.keptIn === 'store');
    const unconfirmed = holders.map(({ endpoint }) => ({ node: endpoint, reason: NOT_REQUESTED }));
    return { unconfirmed, left, failure: requestErrorOf(result) };
  }
  const unconfirmed = unconfirmedOf(result);
  const text = `the versions are deleted, but may remain in the files of ${counted(unconfirmed.length, 'node')}; each node erases them when it can, and repeating the command confirms that`;
  if (unconfirmed.length > 0) return { unconfirmed, left, failure: new KeyvalError('KV_AMBIGUOUS', text) };
  note(
    `${counted(result.length, 'node has', 'nodes have')} erased the deleted values; if a current value is secret too, overwrite it and purge again`,
  );
  return { unconfirmed, left, failure: null };
}

function unconfirmedOf(erasures: readonly NodeErasure[]): Outcome['unconfirmed'] {
  return erasures.flatMap(({ node, reason }) => (reason === null ? [] : [{ node, reason }]));
}

/** Returns whether the cluster, or a node of the previous release, does not know the request yet. */
function isTooOld({ code }: KeyvalError): boolean {
  return code === 'KV_VERSION' || code === 'KV_BAD_REQUEST';
}

function requestErrorOf(cause: KeyvalError): KeyvalError {
  const advice = isTooOld(cause)
    ? 'erasing them requires cluster version 10, so complete the upgrade and repeat the command'
    : `${cause.message}; repeat the command to erase them`;
  const text = `the versions are deleted, but remain in the nodes' files: ${advice}`;
  return new KeyvalError(isTooOld(cause) ? 'KV_VERSION' : cause.code, text, { cause });
}
