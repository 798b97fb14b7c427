/**
 * Handles the operator requests about locks in CLUS frames: listing locks and their holders, explaining why a lock was
 * lost, and breaking a lock (L14).
 */
import * as v from 'valibot';
import { hashSlot, partitionShift } from '../../base/hash-slot.ts';
import { KeyvalError } from '../../errors.ts';
import { type Loss, LossCause } from '../../lock/losses.ts';
import { KEY_BYTES_MAX } from '../../protocol/limits.ts';
import {
  BROKEN_TOKENS_MAX,
  type BrokenAnswer,
  type KeyName,
  LOCKS_LISTED_MAX,
  type LockAnswer,
  type LockFacts,
  type LockRequest,
  tokenText,
} from '../../protocol/lock-facts.ts';
import { LockSearch, SEARCH_LENGTH_MAX } from '../../protocol/lock-search.ts';
import type { Actor } from '../audit/audit-trail.ts';
import { type ReplyTarget, replyDocument, replyFail, replyMoved } from '../connection/reply.ts';
import { rejectionText } from '../connection/texts.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import { FULL_DETAIL, keyBytesOf, keyNameOf, lockFacts, lossFacts } from './lock-facts.ts';
import { lockPage } from './lock-pages.ts';
import { hasAuthoritativeLocks, surveyLocks } from './lock-survey.ts';

/** The connection that sent a request, with the client's name if it has one. */
export interface Asker extends ReplyTarget {
  readonly name?: string;
  readonly actor?: Actor | null;
}

/**
 * The cost that a scan of the locks is charged against the connection's fair share of the event loop (fair-share.ts).
 */
const SURVEY_UNITS = 512;
/** The maximum number of key bytes shown in a log line. */
const KEY_SHOWN_BYTES_MAX = 100;

const index = v.pipe(v.number(), v.integer(), v.minValue(0), v.maxValue(2 ** 31 - 1));
const optionalFlag = v.exactOptional(v.boolean());
const keyName = (bytesMin: number) =>
  v.custom<KeyName>((name) => {
    const key = keyBytesOf(name);
    return key !== null && key.length >= bytesMin && key.length <= KEY_BYTES_MAX;
  });
const page = v.object({ list: v.picklist(['holders', 'waiters']), from: v.exactOptional(v.string()) });
const tokens = v.pipe(v.array(v.pipe(v.string(), v.regex(/^\d{1,20}$/))), v.nonEmpty(), v.maxLength(BROKEN_TOKENS_MAX));

const requestSchema = v.variant('command', [
  v.object({
    command: v.literal('locks'),
    // A cursor without an epoch matches no partition's epoch.
    from: v.object({ partition: index, slot: index, epoch: v.fallback(v.number(), -1) }),
    limit: v.pipe(index, v.maxValue(LOCKS_LISTED_MAX)),
    prefix: v.exactOptional(keyName(0)),
    search: v.exactOptional(v.pipe(v.string(), v.maxLength(SEARCH_LENGTH_MAX))),
    waited: optionalFlag,
    detailed: optionalFlag,
  }),
  v.object({ command: v.literal('lock'), name: keyName(1), page: v.exactOptional(page) }),
  v.object({ command: v.literal('break-lock'), name: keyName(1), tokens }),
]);

/** Parses a JSON document as a lock request. Returns null if it is not a valid lock request. */
export function parseLockRequest(document: unknown): LockRequest | null {
  const result = v.safeParse(requestSchema, document, { abortEarly: true });
  return result.success ? result.output : null;
}

export class OperatorLockRequests {
  readonly #context: NodeContext;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /**
   * Executes a lock request and sends the reply, or redirects the client to the partition's primary.
   * @throws KeyvalError KV_NO_QUORUM, KV_OVERLOADED, KV_NOT_HELD or KV_NOT_FOUND
   */
  reply(request: LockRequest, to: Asker, messageId: number): void {
    if (request.command === 'locks') return this.#survey(request, to, messageId);
    const key = keyBytesOf(request.name) as Uint8Array;
    const index = hashSlot(key, 0, key.length) >>> partitionShift(this.#context.partitionCount);
    const partition = this.#context.primaries[index] ?? null;
    if (partition === null) return replyMoved(to, messageId, index, this.#context.primaryOf(index));
    if (!hasAuthoritativeLocks(partition)) throw new KeyvalError('KV_NO_QUORUM', partition.blockingReason());
    if (request.command === 'lock' && request.page !== undefined) {
      to.units += SURVEY_UNITS;
      return replyDocument(to, messageId, { page: lockPage(partition, key, request.page) });
    }
    if (request.command === 'lock') return replyDocument(to, messageId, lockAnswer(partition, key));
    this.#break(partition, key, new Set(request.tokens.map((token) => `${BigInt(token)}`)), to, messageId);
  }

  #survey(request: Extract<LockRequest, { command: 'locks' }>, to: Asker, messageId: number): void {
    const { from, limit, waited = false, detailed = false } = request;
    const prefix = keyBytesOf(request.prefix) ?? new Uint8Array(0);
    const search = request.search ? new LockSearch(request.search) : undefined;
    const survey = { from, limit, prefix, search, waited, detailed };
    to.units += SURVEY_UNITS;
    replyDocument(to, messageId, surveyLocks(this.#context.primaries, survey));
  }

  #break(
    partition: PartitionPrimary,
    key: Uint8Array,
    tokens: ReadonlySet<string>,
    to: Asker,
    messageId: number,
  ): void {
    if (!partition.writable) throw new KeyvalError('KV_NO_QUORUM', partition.blockingReason());
    if (partition.isBackedUp) throw new KeyvalError('KV_OVERLOADED', rejectionText('KV_OVERLOADED'));
    const by = to.name ?? '';
    const begun = partition.locks.breaks.begin(key, tokens, by, (losses) => {
      if (losses === null)
        return replyFail(
          to,
          messageId,
          'KV_AMBIGUOUS',
          'the primary changed during the request; check whether the lock is still held',
        );
      for (const loss of losses) this.#log(partition, key, loss);
      replyDocument(to, messageId, brokenAnswer(partition, key, losses));
    });
    if (begun && to.actor) this.#context.audit.record('admin', to.actor, 'break-lock', key);
    if (begun) return;
    // This may be a retry after a lost reply, so report success if these tokens were already broken.
    const before = partition.state.losses
      .of(key)
      .filter((loss) => isForced(loss) && tokens.has(tokenText(loss.epoch, loss.operation)));
    if (before.length === 0)
      throw new KeyvalError('KV_NOT_HELD', `the lock is not held with token ${[...tokens].join(' or ')}`);
    replyDocument(to, messageId, brokenAnswer(partition, key, before));
  }

  #log(partition: PartitionPrimary, key: Uint8Array, loss: Loss): void {
    const { token, name, session, by, cause } = lossFacts(loss, loss.atMs);
    const shown = keyNameOf(key.subarray(0, KEY_SHOWN_BYTES_MAX));
    const holder =
      cause === 'delay-ended' ? 'none: the lock was already lost, and its lock-delay has been ended' : name;
    this.#context.log.write('warn', 'lock broken', { ...shown, partition: partition.id, holder, session, token, by });
  }
}

function isForced({ cause }: Loss): boolean {
  return cause === LossCause.broken || cause === LossCause.delayEnded;
}

function lockOf(partition: PartitionPrimary, key: Uint8Array): LockFacts | null {
  const slot = partition.state.locks.find(key, 0, key.length);
  return slot < 0 ? null : lockFacts(partition, slot, FULL_DETAIL);
}

function lockAnswer(partition: PartitionPrimary, key: Uint8Array): LockAnswer {
  const { losses } = partition.state;
  const now = partition.logTimeMs();
  return {
    lock: lockOf(partition, key),
    partition: partition.id,
    losses: losses.of(key).map((loss) => lossFacts(loss, now)),
    lossesKnownMs: Math.max(0, now - losses.knownSinceMs),
  };
}

function brokenAnswer(partition: PartitionPrimary, key: Uint8Array, losses: readonly Loss[]): BrokenAnswer {
  const now = partition.logTimeMs();
  return { broken: losses.map((loss) => lossFacts(loss, now)), lock: lockOf(partition, key) };
}
