/**
 * Checks that the keys of a transaction share a hash tag (C5). Keys that merely hash to the same partition are rejected
 * too, so that the mistake shows in the first test and not with some later pair of keys.
 */
import { KeyvalError } from '../../errors.ts';
import { nameOf, type Step } from './operations.ts';

/** Returns the part of a key that determines its partition, as base/hash-slot.ts defines it. */
export function tagOf(key: string): string {
  const start = key.indexOf('{') + 1;
  const end = start === 0 ? -1 : key.indexOf('}', start);
  return end > start ? key.slice(start, end) : key;
}

/**
 * `partitions` is 0 if the cluster's size is not known yet. The node then checks the partition instead.
 * @throws KeyvalError KV_CROSS_PARTITION if two steps have different tags.
 */
export function requireSharedTag(steps: readonly Step[], partitions: number): void {
  if (partitions <= 1) return;
  const first = steps[0] as Step;
  const tag = tagOf(first.key);
  const other = steps.find(({ key }) => tagOf(key) !== tag);
  if (other === undefined) return;
  const shared = [first, other].find(({ key }) => tagOf(key) !== key)?.key ?? '{app}';
  let common = 0;
  while (common < first.key.length && first.key[common] === other.key[common]) common += 1;
  const example = [first, other].map(({ key }) => nameOf({ key: withTag(key, tagOf(shared), common) })).join(' and ');
  const text = `a transaction's keys must share a hash tag, but ${nameOf(first)} and ${nameOf(other)} do not; use keys such as ${example}`;
  throw new KeyvalError('KV_CROSS_PARTITION', text);
}

/**
 * Returns a name for `key` that has the tag. It retains the key's prefix, on which permissions may depend: the segments
 * within the first `common` characters, or else the first segment.
 */
function withTag(key: string, tag: string, common: number): string {
  const own = tagOf(key);
  if (own === tag && key !== tag) return key;
  const separator = /[/:]/.exec(key)?.[0] ?? '/';
  if (own !== key) {
    const start = key.indexOf('{');
    const rest = key.slice(start + own.length + 2);
    return `${key.slice(0, start)}{${tag}}${separator}${own}${/^[^/:]/.test(rest) ? separator : ''}${rest}`;
  }
  const prefix = /^[^{]*[/:]/.exec(key.slice(0, common))?.[0] ?? /^[^{/:]*[/:]/.exec(key)?.[0] ?? '';
  return `${prefix}{${tag}}${separator}${key.slice(prefix.length)}`;
}
