/** Limits the Locks views to one key prefix, because a restricted user may list only the prefixes that it has. */
import type { VNode } from 'preact';
import type { UserDocument } from '../../documents/status-json.ts';
import { escapeText } from '../shared/escape.ts';

export interface Scope {
  readonly prefix: string;
  /** The prefixes that the user may list. */
  readonly prefixes: readonly string[];
}

/** Returns the prefixes whose locks the user may see, in order, without those that a shorter one covers. */
export function visiblePrefixes({ permissions }: UserDocument): string[] {
  const widest: string[] = [];
  for (const prefix of [...permissions.lock, ...permissions.admin].sort()) {
    const last = widest.at(-1);
    if (last === undefined || !prefix.startsWith(last)) widest.push(prefix);
  }
  return widest;
}

/** Shows nothing if the only choice is all keys. */
export function PrefixSelect({ scope, onSelect }: { scope: Scope; onSelect(prefix: string): void }): VNode | null {
  const choices = [...new Set([...scope.prefixes, scope.prefix])];
  if (choices.length === 1 && scope.prefix === '') return null;
  return (
    <label class="lock-prefix">
      Prefix
      <select onChange={({ currentTarget }) => onSelect(choices[currentTarget.selectedIndex] as string)}>
        {choices.map((prefix) => (
          <option key={prefix} selected={prefix === scope.prefix}>
            {prefix === '' ? 'All keys' : escapeText(prefix)}
          </option>
        ))}
      </select>
    </label>
  );
}
