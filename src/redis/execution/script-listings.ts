/** SCAN and KEYS in a script: the keys that were listed between two runs, with the run's own writes on top (Y15). */
import { hashBytes } from '../../base/bytes.ts';
import { KeyvalError } from '../../errors.ts';
import { KEY_BYTES_MAX } from '../../protocol/limits.ts';
import type { Call } from '../commands/command.ts';
import { Glob } from '../glob.ts';
import { checkWalk, type Walk } from '../listings.ts';
import { ReplyError } from '../reply.ts';
import { bytesOf } from './native-keys.ts';
import type { Run } from './run.ts';

/** The limits of all listings of a transaction together. */
const LIMITS = { patterns: 64, matches: 32_768, bytes: 4 * 1024 * 1024, visits: 500_000 } as const;
/**
 * The number of visited keys up to which a search is repeated after a conflict. The new keys of a longer search would
 * prolong every further attempt.
 */
const REPEATED_VISITS_MAX = 1024;
/**
 * The number of buckets into which the keys are hashed. A cursor is the number of the next bucket, so it is valid in
 * later scripts too.
 */
const BUCKETS = 1024;
/** The minimum number of keys in a full page. It is large enough to save calls, and small enough for Lua's `unpack`. */
const PAGE_KEYS_MIN = 250;

/** Maps the full keys in each bucket to their names in the database. */
type Buckets = (Map<string, string> | undefined)[];

interface Listing {
  readonly walk: Walk;
  readonly glob: Glob;
  /** The stored keys that match, or null until they have been fetched. */
  stored: Buckets | null;
  /** The matches among the first `count` keys that a run has written. */
  written: { readonly run: Run; readonly buckets: Buckets; count: number } | null;
}

export class ScriptListings {
  readonly #listings: Map<string, Listing> = new Map();
  #totals = { matches: 0, bytes: 0, visits: 0 };

  /**
   * Returns the listing of a pattern. The next `fetch` fills a new one, unless the pattern may come from a guess.
   * @throws KeyvalError KV_FORBIDDEN unless the user may read the pattern's literal prefix.
   */
  open({ connection, prefix }: Call, pattern: string, isGuessed: boolean): Listing {
    const known = this.#listings.get(prefix + pattern);
    const glob = known?.glob ?? new Glob(pattern);
    const start = (prefix + glob.prefix).slice(0, KEY_BYTES_MAX);
    const walk: Walk = { connection, right: 'read', prefix: start, scriptDatabase: prefix };
    checkWalk(walk);
    const listing = known ?? { walk, glob, stored: null, written: null };
    if (!isGuessed && this.#listings.size <= LIMITS.patterns) this.#listings.set(prefix + pattern, listing);
    return listing;
  }

  /**
   * Makes the next `fetch` repeat short searches, so that the scripts see the writes with which they have conflicted.
   */
  onConflict(): void {
    if (this.#totals.visits > REPEATED_VISITS_MAX) return;
    this.#totals = { matches: 0, bytes: 0, visits: 0 };
    for (const listing of this.#listings.values()) listing.stored = null;
  }

  /**
   * Fetches the keys of each listing that does not have them yet.
   * @throws KeyvalError KV_TOO_LARGE if the listings exceed a limit.
   */
  async fetch(): Promise<void> {
    if (this.#listings.size > LIMITS.patterns) throw limitError(`use at most ${LIMITS.patterns} patterns`);
    for (const listing of this.#listings.values())
      listing.stored ??= await listing.walk.connection.gateway.listings.run(listing.walk, () => this.#walk(listing));
  }

  async #walk({ walk, glob }: Listing): Promise<Buckets> {
    const { listings } = walk.connection.gateway;
    const totals = this.#totals;
    const buckets: Buckets = new Array(BUCKETS);
    for await (const batch of listings.all(walk)) {
      totals.visits += batch.length;
      for (const name of await listings.matching(walk, glob, batch)) {
        add(buckets, walk.scriptDatabase + name, name);
        totals.matches += 1;
        totals.bytes += name.length;
      }
      if (totals.visits > LIMITS.visits) throw limitError(`search at most ${LIMITS.visits} keys`);
      if (totals.matches > LIMITS.matches || totals.bytes > LIMITS.bytes)
        throw limitError(`find at most ${LIMITS.matches} keys with names of ${LIMITS.bytes} bytes in total`);
    }
    return buckets;
  }
}

/** Returns a page of the names that match. If they have not been listed yet, it discards the run and returns none. */
export function listKeys(
  run: Run,
  script: Call,
  pattern: string,
  cursor: string,
  count: number,
): { cursor: string; names: string[] } {
  if (!/^\d{1,20}$/.test(cursor)) throw new ReplyError('ERR invalid cursor');
  let at = Number(cursor);
  if (at >= BUCKETS)
    throw new ReplyError(`ERR invalid cursor ${cursor}: a script accepts only cursors from scripts; scan again from 0`);
  const { source, changes } = run;
  const listing = source.listings?.open(script, pattern, run.hasUnreadKeys);
  const names: string[] = [];
  if (!listing?.stored) {
    run.discard();
    return { cursor: '0', names };
  }
  const written = writtenMatchesOf(run, listing, script.prefix);
  const exists = (key: string, isListed: boolean): boolean => {
    const value = changes.get(key)?.value;
    if (value !== undefined) return value !== null;
    return isListed && !(source.covers(key, false) && source.entryOf(key).revision === 0n);
  };
  for (; at < BUCKETS && names.length < Math.max(count, PAGE_KEYS_MIN); at += 1) {
    const stored = listing.stored[at];
    stored?.forEach((name, key) => {
      if (exists(key, true)) names.push(name);
    });
    written[at]?.forEach((name, key) => {
      if (!stored?.has(key) && exists(key, false)) names.push(name);
    });
  }
  return { cursor: `${at % BUCKETS}`, names };
}

/** Matches each written key only once, however often the script lists the pattern. */
function writtenMatchesOf(run: Run, listing: Listing, prefix: string): Buckets {
  if (listing.written?.run !== run) listing.written = { run, buckets: new Array(BUCKETS), count: 0 };
  const { written, glob } = listing;
  for (; written.count < run.writtenKeys.length; written.count += 1) {
    run.checkScriptTime();
    const key = run.writtenKeys[written.count] as string;
    const name = key.slice(prefix.length);
    if (key.startsWith(prefix) && glob.matches(name)) add(written.buckets, key, name);
  }
  return written.buckets;
}

function add(buckets: Buckets, key: string, name: string): void {
  const at = (hashBytes(bytesOf(name), 0, name.length) >>> 0) % BUCKETS;
  buckets[at] = (buckets[at] ?? new Map()).set(key, name);
}

function limitError(limit: string): KeyvalError {
  const text = `SCAN and KEYS in a script may ${limit}, so the script had no effect; use fewer patterns with longer literal prefixes, or call SCAN outside the script`;
  return new KeyvalError('KV_TOO_LARGE', text);
}
