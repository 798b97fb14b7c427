/** Recognizes job queues by the names and types of their keys. Every library allows a prefix before these names. */

/**
 * The patterns of each library, which are matched against the text `TYPE KEY`. A library is recognized once each of its
 * patterns has matched a key. A key counts only for the first pattern that it matches.
 */
const LIBRARIES: Readonly<Record<string, readonly RegExp[]>> = {
  'BullMQ or Bull': [/^(?:string .+:stalled-check|(?:string|hash|list) (?:.*:)?\{?bull\}?:[^:]+:(?:id|meta|wait))$/],
  Celery: [/^set .*_kombu\.binding\./],
  RQ: [/^(?:set (?:.*:)?rq:queues$|list (?:.*:)?rq:queue:)/],
  Laravel: [/^(?:list .*queues:.+:notify|zset .*queues:.+:(?:delayed|reserved))$/],
  // Each of these names alone is common in other applications.
  'Sidekiq or Resque': [/^set (?:.*:)?queues$/, /^(?:list (?:.*:)?queue:|string (?:.*:)?stat:processed$)/],
};
const PATTERNS: readonly RegExp[] = Object.values(LIBRARIES).flat();
/** The length of the longest key that is examined. It bounds the time for matching. */
const KEY_LENGTH_MAX = 512;

export class JobQueues {
  readonly #examples: Map<RegExp, string> = new Map();

  add(key: string, type: string): void {
    if (key.length > KEY_LENGTH_MAX) return;
    const text = `${type} ${key}`;
    const match = PATTERNS.find((pattern) => pattern.test(text));
    if (match !== undefined) this.#examples.set(match, key);
  }

  /** Returns each recognized library with one of its keys. */
  list(): { library: string; key: string }[] {
    return Object.entries(LIBRARIES).flatMap(([library, patterns]) => {
      const keys = patterns.map((pattern) => this.#examples.get(pattern));
      return keys.includes(undefined) ? [] : { library, key: keys[0] as string };
    });
  }
}
