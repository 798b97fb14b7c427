/** `keyval rollback` restores a version of one key, or the state that a key or a prefix had at a time. */
import { counted } from '../../base/counted.ts';
import { parseDurationMs } from '../../base/quantities.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { listKeys } from '../history/listed-keys.ts';
import {
  hasHistory,
  noMatchText,
  noPolicyError,
  policiesOf,
  type Selection,
  selectionOf,
  withState,
} from '../history/selection.ts';
import { findGap, type RollbackPlan, SKIP_REASONS, type Step, TimedRollback } from '../history/timed-rollback.ts';
import type { Command } from '../shared/command.ts';
import { flag, valueOption } from '../shared/command-line.ts';
import { type BytesClient, withClient } from '../shared/connection.ts';
import { findEphemeralKeys } from '../shared/deletion-preview.ts';
import { fenceOf, fenceOptions } from '../shared/fence.ts';
import { keyOptions, quoted } from '../shared/key.ts';
import { type ItemFormats, printItems } from '../shared/listing.ts';
import { bytesField, type Format, oneLine, printResult, revisionText } from '../shared/output.ts';
import { note, unlessReaderGone } from '../shared/streams.ts';
import { exactTimeText, parseZonedTime } from '../shared/time.ts';
import { hasUnit } from '../shared/ttl.ts';
import type { Values } from '../shared/values.ts';

const OPTIONS_OF_TO = ['if-revision', ...Object.keys(fenceOptions)];
const OPTIONS_OF_AT = ['prefix', 'dry-run', 'force'];
/** A time that was copied from a history can be this far ahead of the local clock. */
const CLOCK_SKEW_MS_MAX = 60_000;
/** The most keys with a TTL that a rollback names, because a prefix can have any number of locks and sessions. */
const NAMED_MAX = 20;

const MEMORY_ADVICE = 'raise the limit and repeat the rollback, but do not purge the versions that it has to restore';

const STEP_FORMATS: ItemFormats<Step> = {
  lineOf: ({ action, key }) => `${action}\t${oneLine(key)}`,
  documentOf: (step) => ({
    ...bytesField('key', step.key),
    action: step.action,
    ...('revision' in step && { revision: `${step.revision}` }),
    ...('reason' in step && { reason: step.reason }),
  }),
};

export const rollback: Command = {
  name: 'rollback',
  operands: ['KEY'],
  optionalOperands: 1,
  summary: 'restore previous values of a key or a prefix from their history',
  details: [
    'A rollback is an ordinary put or delete, so watches see it and you can undo it. --to prints the new revision. Its exit code is 3 if the history does not have the revision, and 4 if --if-revision does not match.',
    '--at restores the values of that time, and deletes the keys that were absent then. It is not atomic. It skips and reports each key whose history does not reach back that far or was purged since, that had a TTL, that changes meanwhile, or whose value it would destroy for good. The exit code is then 4.',
  ].join('\n\n'),
  options: {
    ...keyOptions,
    to: valueOption('restore this revision, as listed by keyval history'),
    at: valueOption('restore the state at this time, such as 2026-03-01T02:30:00Z, or this long ago, such as 10m'),
    prefix: valueOption('with --at, roll back all keys that start with this prefix, instead of KEY'),
    'dry-run': flag('with --at, list the changes and write nothing'),
    force: flag(
      'with --at, also overwrite keys that have a TTL, delete those that had one, and restore those under a purged prefix',
    ),
    'if-revision': valueOption('with --to, write only if the key now has this revision'),
    ...fenceOptions,
  },
  examples: [
    ['keyval rollback config/flags --to 4294967301', 'restore a version that keyval history lists'],
    ['keyval rollback --prefix config/ --at 10m --dry-run', 'list what undoing the last ten minutes would change'],
    ['keyval rollback --prefix config/ --at 2026-03-01T02:30:00Z', 'restore all keys with a prefix'],
  ],
  async run({ operands: [operand], values, format }) {
    const [revision, at] = [parseTo(values.text('to')), values.text('at')];
    if ((revision === undefined) === (at === undefined)) throw usage('pass either --to REVISION or --at TIME');
    const misplaced = (at === undefined ? OPTIONS_OF_AT : OPTIONS_OF_TO).find((name) => values.isGiven(name));
    if (misplaced !== undefined) throw usage(`--${misplaced} needs ${at === undefined ? '--at' : '--to'}`);
    const selection = selectionOf('rollback', operand, values);
    if (revision !== undefined) return restoreRevision(selection, revision, values, format);
    const atMs = parseAt(at as string);
    await withClient(values, async (client) =>
      restoreTime(client, await planOf(client, selection, atMs, values), format),
    );
  },
};

async function restoreRevision(selection: Selection, to: bigint, values: Values, format: Format): Promise<void> {
  const { name, field } = selection;
  const ifRevision = values.revision('if-revision');
  const options = { ...(ifRevision !== undefined && { ifRevision }), ...fenceOf(name, values) };
  const revision = await withClient(values, (client) =>
    client.rollback(name, to, options).catch(async (error: KeyvalError) => {
      const hasNoPolicy = error.code === 'KV_NOT_FOUND' && !(await hasHistory(client, selection));
      if (hasNoPolicy) throw noPolicyError(selection);
      throw error.code === 'KV_OUT_OF_MEMORY' ? withState(error, MEMORY_ADVICE) : error;
    }),
  );
  const line = revision === 0n && process.stdout.isTTY ? 'deleted' : revisionText(revision);
  await printResult(format, { ...field, revision: `${revision}` }, line);
}

function parseTo(text: string | undefined): bigint | undefined {
  if (text === undefined || /^\d{1,20}$/.test(text)) return text === undefined ? text : BigInt(text);
  throw usage(`--to must be a revision that keyval history KEY lists, got ${quoted(text)}; for a time, use --at`);
}

function parseAt(text: string): number {
  // A number without a unit is more likely a revision or a Unix time than milliseconds.
  const agoMs = hasUnit(text) ? parseDurationMs(text) : null;
  const atMs = agoMs === null ? parseZonedTime(text) : Math.max(0, Date.now() - agoMs);
  const expected = 'a valid time with a zone, such as 2026-03-01T02:30:00Z, or a duration with a unit, such as 10m';
  if (atMs === null) throw usage(`--at must be ${expected}, got ${quoted(text)}`);
  if (atMs <= Date.now() + CLOCK_SKEW_MS_MAX) return atMs;
  throw usage(`--at must be in the past, got ${exactTimeText(atMs)}; it is now ${exactTimeText(Date.now())}`);
}

/** @throws KeyvalError KV_NOT_FOUND if no policy applies; KV_USAGE if the history does not cover the time. */
async function planOf(client: BytesClient, selection: Selection, atMs: number, values: Values): Promise<RollbackPlan> {
  const policies = await policiesOf(client, selection);
  const histories = policies.filter((policy) => policy.history !== 'off');
  const gaps = histories.map((policy) => findGap(policy, atMs));
  if (histories[0] === undefined) throw noPolicyError(selection);
  // A nested policy with a shorter history must not prevent the rollback of the other keys.
  const isEnclosed = Buffer.byteLength(histories[0].prefix) <= selection.name.length;
  if (gaps[0] !== null && (isEnclosed || !gaps.includes(null)))
    throw usage(
      `cannot roll back to ${exactTimeText(atMs)}: ${gaps[0]}; pass a later time, restore a version that keyval history KEY lists with --to, or restore a backup`,
    );
  const isDryRun = values.flag('dry-run');
  const ephemeralKeys = isDryRun ? (await findEphemeralKeys(client, selection.name)).names : new Set<string>();
  return { selection, atMs, policies, isDryRun, isForced: values.flag('force'), ephemeralKeys };
}

async function restoreTime(client: BytesClient, plan: RollbackPlan, format: Format): Promise<void> {
  const { selection } = plan;
  const timed = new TimedRollback(client, plan);
  const [at, startedAt] = [exactTimeText(plan.atMs), exactTimeText(Date.now() - 1)];
  const counts = { restore: 0, delete: 0, skip: 0, unchanged: 0, unrecorded: 0, temporary: 0 };
  const temporaryKeys: string[] = [];
  async function* changes(): AsyncGenerator<Step> {
    for await (const step of timed.run(listKeys(client, selection))) {
      counts[step.action] += 1;
      if (step.action === 'skip') note(`skipped '${oneLine(step.key)}': ${SKIP_REASONS[step.reason]}`);
      if (step.action === 'temporary' && temporaryKeys.length < NAMED_MAX) temporaryKeys.push(`'${oneLine(step.key)}'`);
      if (plan.isDryRun && ['restore', 'delete', 'skip'].includes(step.action)) yield step;
    }
  }
  if (plan.isDryRun) await printItems(changes(), format, STEP_FORMATS);
  else {
    client.dispatcher.announcements.add('rollback', selection.name, at);
    await Array.fromAsync(changes()).catch((error: KeyvalError) => {
      const advice = error.code === 'KV_OUT_OF_MEMORY' ? MEMORY_ADVICE : 'it is safe to repeat the command';
      throw withState(error, `some keys may have been rolled back to --at ${at}; ${advice}`);
    });
  }
  const { restore: restored, delete: deleted, skip: skipped, unrecorded, temporary } = counts;
  if (Object.values(counts).every((count) => count === 0)) note(noMatchText(selection, 'key or version'));
  if (unrecorded > 0) note(`the rollback ignores ${counted(unrecorded, 'key')} without a history`);
  if (temporary > 0) {
    const names = `${temporaryKeys.join(', ')}${temporary > NAMED_MAX ? ', …' : ''}`;
    note(
      `the rollback leaves ${counted(temporary, 'key')} with a TTL, whose changes the history does not record: ${names}`,
    );
  }
  const [restoredText, deletedText] = [counted(restored, 'key'), counted(deleted, 'key')];
  if (plan.isDryRun) note(`nothing was written; --at ${at} restores ${restoredText} and deletes ${deletedText}`);
  else {
    const document = { ...selection.field, atMs: plan.atMs, restored, deleted, skipped };
    if (restored + deleted > 0 && process.stderr.isTTY) note(`to undo this rollback, use --at ${startedAt}`);
    await unlessReaderGone(printResult(format, document, `restored ${restoredText} and deleted ${deletedText}`));
  }
  // The records of a nested policy may have expired, so its deleted keys cannot be counted.
  const problems = plan.policies.flatMap((policy) =>
    policy.history === 'off' ? [] : (findGap(policy, plan.atMs) ?? []),
  );
  for (const prefix of timed.purgedPrefixes())
    problems.push(
      `a purge under '${oneLine(prefix)}' may have removed versions, even all of a deleted key${plan.isForced ? '' : '; --force uses those that remain'}`,
    );
  if (skipped > 0) problems.unshift(`it skips ${counted(skipped, 'key')}`);
  if (problems.length > 0) throw new KeyvalError('KV_CONFLICT', `the rollback is incomplete: ${problems.join('; ')}`);
}
