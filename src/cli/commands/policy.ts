/** `keyval policy ACTION` lists and changes the policies of prefixes, such as their memory quotas. */
import { counted } from '../../base/counted.ts';
import { POLICIES_MAX } from '../../base/policies.ts';
import { decodeText } from '../../base/text-decoding.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { describeFileError, unusableFile } from '../../io/fs/file-errors.ts';
import { FILE_BYTES_MAX, readNamedFile } from '../../io/fs/watched-file.ts';
import { parseChange, parsePolicyFile } from '../policy/changes.ts';
import { policyTable } from '../policy/quota-table.ts';
import { remarksOn, remarksOnRollback } from '../policy/remarks.ts';
import { type ActionDefinition, selectAction } from '../shared/action-command.ts';
import type { Command, Invocation } from '../shared/command.ts';
import { flag, type OptionTable } from '../shared/command-line.ts';
import { openClient, withClient } from '../shared/connection.ts';
import { quoted } from '../shared/key.ts';
import { printResult, printResults } from '../shared/output.ts';
import { note, readInput } from '../shared/streams.ts';

interface PolicyAction extends ActionDefinition {
  /** The operands are those after the action's name. */
  run(invocation: Invocation): Promise<void>;
}

const actions: readonly PolicyAction[] = [
  {
    name: 'ls',
    synopsis: 'ls',
    summary:
      'list the policies that apply to keys which the user may read. USED is the use on the fullest node, and UNEVICTABLE the share of the quota that eviction cannot free',
    run: list,
  },
  {
    name: 'set',
    synopsis: 'set PREFIX NAME=VALUE… [--force]',
    summary:
      "change the named settings of a prefix. quota=SIZE|off limits the memory of its keys on each node. A key counts against the quota of its longest prefix, and '' covers all other keys. eviction=lru|ttl|inherit makes that quota evict its keys that have a TTL. history=COUNT and history-ttl=DURATION retain previous values. history=off stops that even if a shorter prefix has a history, and history=inherit follows the shorter prefix",
    options: ['force'],
    takesOperand: true,
    takesSecond: true,
    run: set,
  },
  {
    name: 'load',
    synopsis: 'load FILE [--force]',
    summary:
      'set the policies that ls --output json has written to FILE, or - for standard input. Other policies remain',
    options: ['force'],
    takesOperand: true,
    run: load,
  },
];

const REMOVAL_HINT = 'to remove a policy, run keyval policy set PREFIX quota=off history=inherit';
const HINTS: ReadonlyMap<string, string> = new Map([
  ...['rm', 'del', 'delete', 'remove', 'unset'].map((name) => [name, REMOVAL_HINT] as const),
  ...['get', 'show', 'list'].map((name) => [name, 'did you mean ls?'] as const),
]);

const options: OptionTable = { force: flag('(set, load) continue even if a quota would be below its current use') };

export const policy: Command = {
  name: 'policy',
  operands: ['ACTION', 'PREFIX|FILE', 'NAME=VALUE'],
  optionalOperands: 3,
  takesMore: true,
  choices: { ACTION: actions.map(({ name }) => name) },
  summary: 'list and set the memory quotas and histories of prefixes',
  details: actions.map(({ synopsis, summary }) => `policy ${synopsis}: ${summary}.`).join('\n\n'),
  options,
  examples: [
    ["keyval policy set '{shop}/' quota=1G", 'limit the keys that start with {shop}/ to 1 GiB'],
    ["keyval policy set '' quota=200M", 'limit all other keys together'],
    ['keyval policy set cache/ quota=1G eviction=lru', 'make the keys with a TTL under cache/ a cache of 1 GiB'],
    ['keyval policy set config/ history=10', 'retain the last 10 values of each key that starts with config/'],
    ['keyval policy set config/secrets/ history=off', 'exempt a part of that prefix'],
    ['keyval policy set config/ quota=off history=inherit', 'remove a policy'],
    ['keyval policy ls', 'show the use of each quota'],
    ['keyval policy load policies.json', 'restore the output of keyval policy ls --output json'],
  ],
  run(invocation) {
    const [name = 'ls', ...operands] = invocation.operands;
    const hint = HINTS.get(name);
    if (hint !== undefined) throw usage(`unknown action '${name}'; ${hint}`);
    const action = selectAction(
      { name: 'policy', actions, options },
      name,
      operands[0] ?? '',
      invocation.values,
      operands[1],
    );
    return action.run({ ...invocation, operands });
  },
};

async function list({ values, format }: Invocation): Promise<void> {
  const policies = await withClient(values, (client) => client.admin().policies());
  const text = policyTable(policies) || 'No policies were found.';
  await printResults(format, { document: { policies }, lines: policies, text });
}

async function set({ operands, values, format }: Invocation): Promise<void> {
  const { prefix, change } = parseChange(operands);
  if (prefix.endsWith('*'))
    note("PREFIX is not a pattern, so its * matches only a literal *; '' covers all other keys");
  const force = values.flag('force');
  const [before, { warnings }, after] = await withClient(values, async (client) => {
    const admin = client.admin();
    const before = await admin.policiesWithoutUse();
    const result = await admin.setPolicy(prefix, change, { force });
    // The change has succeeded, so a failure to describe it must not fail the command.
    return [before, result, await admin.policiesAnswer().catch(() => null)] as const;
  });
  for (const remark of remarksOn(prefix, change, before)) note(remark);
  for (const remark of after === null ? [] : remarksOnRollback(prefix, before, after)) note(remark);
  for (const warning of warnings) note(warning);
  await printResult(
    format,
    { prefix, ...change, warnings },
    `set ${operands.slice(1).join(' ')} for ${quoted(prefix)}`,
  );
}

async function load({ operands: [path], values, format }: Invocation): Promise<void> {
  if (!path) throw usage('missing FILE; usage: keyval policy load FILE');
  const changes = parsePolicyFile(await readText(path), path === '-' ? 'standard input' : path);
  await using client = await openClient(values);
  const admin = client.admin();
  const { size } = new Set([...(await admin.policiesWithoutUse()), ...changes].map(({ prefix }) => prefix));
  if (size > POLICIES_MAX)
    throw usage(`the cluster would have ${size} policies, but the limit is ${POLICIES_MAX}; no policy was changed`);
  let warnings: readonly string[] = [];
  for (const [loaded, { prefix, change }] of changes.entries()) {
    try {
      const options = { force: values.flag('force'), isExempt: change.history === 'off' };
      // The warnings concern all quotas together, so only the last ones are current.
      ({ warnings } = await admin.changePolicy(prefix, change, options));
    } catch (error) {
      if (!(error instanceof KeyvalError)) throw error;
      const progress = `stopped at ${quoted(prefix)} after ${loaded} of ${counted(changes.length, 'policy', 'policies')}`;
      throw new KeyvalError(error.code, `${error.message} (${progress}; it is safe to repeat the command)`, {
        cause: error,
      });
    }
  }
  for (const warning of warnings) note(warning);
  await printResult(
    format,
    { loaded: changes.length, warnings },
    `loaded ${counted(changes.length, 'policy', 'policies')}`,
  );
}

async function readText(path: string): Promise<string> {
  if (path !== '-') return readNamedFile({ option: 'policy load', path });
  const bytes = await readInput(FILE_BYTES_MAX);
  try {
    return decodeText(bytes);
  } catch (cause) {
    throw unusableFile('policy load', describeFileError('standard input', cause), cause);
  }
}
