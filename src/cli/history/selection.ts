/** The key or prefix that `keyval history` and `keyval rollback` work on, and the policies that record its changes. */
import { startsWith } from '../../base/bytes.ts';
import { type HistoryRules, historyPolicyOf, isRecording, type Policy } from '../../base/policies.ts';
import { HISTORY_PREFIX } from '../../base/protected-keys.ts';
import { requireRecordPrefix } from '../../client/requests/history.ts';
import { KeyvalError, usage } from '../../errors.ts';
import type { BytesClient } from '../shared/connection.ts';
import { keyField, keyOf, prefixInsteadOf, quoted } from '../shared/key.ts';
import type { Document } from '../shared/output.ts';
import type { Values } from '../shared/values.ts';

export interface Selection {
  readonly isPrefix: boolean;
  /** The key or the prefix. */
  readonly name: Buffer;
  /** The start of the names of its records. */
  readonly recordPrefix: Uint8Array;
  /** Identifies it in a message. */
  readonly label: string;
  /** Identifies it in JSON output. */
  readonly field: Document;
}

export interface HistoryPolicy extends HistoryRules {
  /** The weakest rules under which the keys were recorded before `historySinceMs`, if they were. */
  readonly earlier: HistoryRules | undefined;
}

export type SelectedPolicy = HistoryPolicy | { readonly prefix: string; readonly history: 'off' };

/** @throws KeyvalError KV_USAGE unless there is either a key or a prefix; KV_BAD_KEY if the key cannot have a history. */
export function selectionOf(command: string, operand: string | undefined, values: Values): Selection {
  values.rejectRepeated('prefix', 'run the command once for each prefix');
  const prefix = prefixInsteadOf(command, 'KEY', operand, values);
  if (prefix === '') throw usage('--prefix must not be empty, because that would affect every key');
  if (prefix !== null) {
    const [name, recordPrefix] = [Buffer.from(prefix), Buffer.from(HISTORY_PREFIX + prefix)];
    return { isPrefix: true, name, recordPrefix, label: `the prefix ${quoted(prefix)}`, field: { prefix } };
  }
  const key = keyOf(operand as string, values);
  const label = `the key ${quoted(operand as string)}`;
  return {
    isPrefix: false,
    name: Buffer.from(key),
    recordPrefix: requireRecordPrefix(key),
    label,
    field: keyField(key),
  };
}

/** Returns the histories and exemptions that decide about any selected key, sorted by prefix. */
export async function policiesOf(client: BytesClient, { name, isPrefix }: Selection): Promise<SelectedPolicy[]> {
  const { policies, earlierHistories = [] } = await client.admin().policiesAnswer();
  const enclosing = historyPolicyOf(policies, name);
  const isInside = ({ prefix, history }: Policy): boolean =>
    isPrefix && history !== undefined && startsWith(Buffer.from(prefix), name);
  return policies
    .filter((policy) => policy === enclosing || isInside(policy))
    .map((policy) =>
      isRecording(policy)
        ? { ...policy, earlier: earlierHistories.find(({ prefix }) => prefix === policy.prefix) }
        : { prefix: policy.prefix, history: 'off' },
    );
}

/** Returns whether a policy records any selected key. */
export async function hasHistory(client: BytesClient, selection: Selection): Promise<boolean> {
  return (await policiesOf(client, selection)).some(isRecording);
}

export function noPolicyError({ label }: Selection): KeyvalError {
  const text = `no policy records the changes of ${label}; an operator can start a history with keyval policy set PREFIX history=10`;
  return new KeyvalError('KV_NOT_FOUND', text);
}

/** Returns the warning for a selection that has no key and no version, which is probably a typo. */
export function noMatchText({ label, isPrefix, name }: Selection, noun: string): string {
  const hint =
    !isPrefix && /[/:]$/.test(name.toString()) ? '; to select all keys that start with it, use --prefix' : '';
  return `no ${noun} matches ${label}${hint}`;
}

/** Adds the state in which a failed command has left the keys to its error. */
export function withState(cause: unknown, state: string): unknown {
  return cause instanceof KeyvalError ? new KeyvalError(cause.code, `${cause.message}; ${state}`, { cause }) : cause;
}
