/** Parses and validates the changes that `keyval policy set` and `keyval policy load` send to the cluster. */

import * as v from 'valibot';
import { nearest } from '../../base/nearest.ts';
import { EVICTION_CHANGES, findPolicyError, type PolicyChange } from '../../base/policies.ts';
import { parseByteSize, parseDurationMs } from '../../base/quantities.ts';
import { type KeyvalError, usage } from '../../errors.ts';
import { JsonDocument, type JsonPath, JsonSyntaxError, type TextPosition } from '../../json/json-text.ts';
import { quoted } from '../shared/key.ts';
import { hasUnit } from '../shared/ttl.ts';

export interface PrefixChange {
  readonly prefix: string;
  readonly change: PolicyChange;
}

interface Setting {
  readonly field: keyof PolicyChange;
  /** Completes the sentence "NAME must be …". */
  readonly rule: string;
  /** Returns null if the text is invalid. */
  parse(text: string): number | string | null;
}

function wordOr(words: readonly string[], parse: Setting['parse'] = () => null): Setting['parse'] {
  return (text) => words.find((word) => word === text.toLowerCase()) ?? parse(text);
}

const SETTINGS: ReadonlyMap<string, Setting> = new Map<string, Setting>([
  [
    'quota',
    { field: 'quotaBytes', rule: 'a size (such as 64M or 1.5G) or off', parse: wordOr(['off'], parseByteSize) },
  ],
  [
    'eviction',
    {
      field: 'eviction',
      rule: "lru, ttl or inherit, which follows the cluster's setting",
      parse: wordOr(EVICTION_CHANGES),
    },
  ],
  [
    'history',
    {
      field: 'history',
      rule: 'a number of values, off or inherit',
      parse: wordOr(['off', 'inherit'], (text) => (/^\d+$/.test(text) ? Number(text) : null)),
    },
  ],
  [
    'history-ttl',
    {
      field: 'historyTtlMs',
      rule: 'a duration with a unit (such as 12h or 30d)',
      parse: (text) => (hasUnit(text) ? parseDurationMs(text) : null),
    },
  ],
]);
const SET_USAGE = "usage: keyval policy set PREFIX NAME=VALUE…, such as keyval policy set '{shop}/' quota=1G";

/**
 * Parses the operands of `policy set`.
 * @throws KeyvalError KV_USAGE if the prefix or a setting is missing or invalid.
 */
export function parseChange([prefix, ...settings]: readonly string[]): PrefixChange {
  const names = [...SETTINGS.keys()];
  // An unset shell variable without quotes leaves a setting in the place of the prefix.
  if (prefix === undefined || names.some((name) => prefix.startsWith(`${name}=`)))
    throw usage(`missing PREFIX; pass '' for the empty prefix; ${SET_USAGE}`);
  if (settings.length === 0) throw usage(`missing NAME=VALUE; ${SET_USAGE}`);
  const change: Record<string, number | string> = {};
  for (const operand of settings) {
    const [, name, text = ''] = /^\s*([^=]*?)\s*=\s*(.*?)\s*$/s.exec(operand) ?? [];
    if (name === undefined) throw usage(`expected NAME=VALUE, got ${quoted(operand)}; ${SET_USAGE}`);
    const setting = SETTINGS.get(name.toLowerCase());
    if (setting === undefined) {
      const near = nearest(name, names);
      throw usage(
        `unknown setting ${quoted(name)}; ${near === null ? `expected one of ${names.join(', ')}` : `did you mean ${near}?`}`,
      );
    }
    const value = setting.parse(text);
    if (value === null) throw usage(`${name} must be ${setting.rule}, got ${quoted(text)}`);
    if (setting.field in change) throw usage(`${name} can be given only once`);
    change[setting.field] = value;
  }
  const problem = findPolicyError(prefix, change);
  if (problem !== null) throw usage(problem);
  return { prefix, change };
}

const numberField = (name: string) => v.exactOptional(v.number(`"${name}" must be a number`));
const policySchema = v.strictObject(
  {
    prefix: v.string('"prefix" must be a string'),
    quotaBytes: numberField('quotaBytes'),
    eviction: v.exactOptional(v.picklist(['lru', 'ttl'], '"eviction" must be "lru" or "ttl"')),
    history: v.exactOptional(v.union([v.number(), v.literal('off')], '"history" must be a number or "off"')),
    historyTtlMs: numberField('historyTtlMs'),
    // These two describe the cluster that was listed, and are ignored.
    historySinceMs: v.exactOptional(v.unknown()),
    use: v.exactOptional(v.unknown()),
  },
  ({ expected, received }) =>
    `${expected === 'never' ? `the field ${received} is unknown; ` : ''}a policy must be an object with "prefix" and the settings "quotaBytes", "eviction", "history" or "historyTtlMs"`,
);
const FILE_RULE = 'expected an object with the list "policies", as keyval policy ls --output json prints it';
const fileSchema = v.object({ policies: v.array(policySchema, FILE_RULE) }, FILE_RULE);

/**
 * Parses the JSON of `policy ls`. `source` names the file in error messages. The longest prefix comes first in the
 * result, because its keys would otherwise count against a shorter prefix's quota for a moment, and could be evicted
 * or, despite an exemption, recorded.
 * @throws KeyvalError KV_USAGE with the line and column of the first error.
 */
export function parsePolicyFile(text: string, source: string): PrefixChange[] {
  const invalid = ({ line, column }: TextPosition, problem: string): KeyvalError =>
    usage(`${source}:${line}:${column}: ${problem}; no policy was changed`);
  let document: JsonDocument;
  try {
    document = new JsonDocument(text);
  } catch (error) {
    throw error instanceof JsonSyntaxError ? invalid(error.position, `${error.message}; ${FILE_RULE}`) : error;
  }
  const result = v.safeParse(fileSchema, document.value);
  if (!result.success) {
    const [{ path = [], message }] = result.issues;
    throw invalid(document.positionOf(path.map(({ key }) => key) as JsonPath), message);
  }
  const changes = new Map<string, PrefixChange>();
  for (const [index, { prefix, use: _, historySinceMs: __, ...change }] of result.output.policies.entries()) {
    const position = (): TextPosition => document.positionOf(['policies', index]);
    const problem = findPolicyError(prefix, change);
    if (problem !== null) throw invalid(position(), problem);
    if (prefix.includes('\ufffd')) throw invalid(position(), 'the prefix has invalid bytes; save the file as UTF-8');
    if (changes.has(prefix)) throw invalid(position(), `the prefix ${quoted(prefix)} appears twice`);
    if ('historyTtlMs' in change && !('history' in change))
      throw invalid(position(), '"historyTtlMs" requires "history"');
    if ('eviction' in change && !('quotaBytes' in change))
      throw invalid(position(), '"eviction" requires "quotaBytes"');
    changes.set(prefix, { prefix, change });
  }
  return [...changes.values()].sort((a, b) => b.prefix.length - a.prefix.length);
}
