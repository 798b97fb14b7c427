/** Parses the command line of `keyval-node` and handles the flags that print something instead of starting a node. */

import { DEFAULT_PORT } from '../../base/address.ts';
import { counted } from '../../base/counted.ts';
import { redactCredentials } from '../../base/secret.ts';
import { ExitCode, usage } from '../../errors.ts';
import { systemTimers } from '../../io/process/clock.ts';
import { journalPrefixes } from '../../io/process/journal.ts';
import { delay } from '../../waiting.ts';
import { printedConfiguration } from '../config/configuration.ts';
import { variablesOf } from '../config/option.ts';
import { jsonSchemaOf } from '../config/schema.ts';
import { commandLine, examplesText, splitAtDashes, toUsageError } from '../shared/command-line.ts';
import { reportFailure } from '../shared/failure.ts';
import { jsonText } from '../shared/output.ts';
import { print, printErrorLine } from '../shared/streams.ts';
import { type RawValues, Values } from '../shared/values.ts';
import { type NodeConfiguration, nodeConfiguration } from './node-configuration.ts';
import { NODE_FILE_VARIABLE, NODE_PROGRAM, nodeCommandOptions, nodeOptionTable } from './node-option-table.ts';
import { unknownVariableText } from './unknown-variables.ts';

/** The options that most clusters need, which `--help` lists first. */
const COMMON_OPTIONS = ['peers', 'secret-file', 'data', 'port', 'max-memory', 'config'];

const DESCRIPTION = `Starts one node of a keyval cluster.
Without options, it is a single-node cluster on 127.0.0.1:${DEFAULT_PORT}.
For several machines, give every node the same --peers and the same secret.`;

const EPILOGUE = `Command-line options override environment variables, which override the configuration file.
Environment: ${[...variablesOf(nodeOptionTable), NODE_FILE_VARIABLE].join(', ')}.

Keys are held in memory and in SQLite in the state directory, and a write is acknowledged once it is on disk.
With --store none, stopping all nodes loses the keys. With --store-mode behind, a shutdown waits up to 30 s
for pending writes to reach the store, and saves the rest in a rescue file, which the next start applies.

The node logs to standard output, one JSON object per line. GET /livez and GET /readyz on the node's port
are its liveness and readiness checks.

On SIGTERM or SIGINT, the node transfers its primaries to other nodes, finishes the requests in flight and
exits. Another signal, at least 1 s after the first, ends it immediately.

Exit codes:
  0        clean shutdown
  1        error: the address is in use, the state directory is damaged, or writes did not reach the store
  2        invalid configuration, or the state directory is locked by another process or is not writable
  70       uncaught error
  128 + n  ended immediately by signal n`;

/**
 * Returns the configuration with which to start the node. If the command line requests something else, such as `--help` or
 * `--check-config`, does that and returns the exit code.
 * @throws KeyvalError KV_USAGE if the configuration is invalid.
 */
export async function nodeCommandLine(
  argv: readonly string[],
  environment: Readonly<Record<string, string | undefined>> = process.env,
): Promise<NodeConfiguration | number> {
  const { args, rest } = splitAtDashes(argv);
  const raw = await parse(args);
  const surplus = [...raw._, ...(rest ?? [])][0];
  if (surplus !== undefined)
    throw usage(`unexpected argument '${redactCredentials(surplus)}'; see ${NODE_PROGRAM} --help`);
  if (raw.help === true || raw.version === true) return ExitCode.ok;
  const values = new Values(raw);
  if (values.flag('config-schema')) return printAndSucceed(jsonText(jsonSchemaOf(NODE_PROGRAM, nodeOptionTable)));
  const isCheck = values.flag('check-config');
  const isStart = !isCheck && !values.flag('print-config');
  const seconds = isStart ? Number(environment.KEYVAL_ADDRESS_SECONDS ?? 0) : 0;
  const tryAddress = isCheck || seconds > 0;
  const configuration = await waitForAddress(() => nodeConfiguration(raw, environment, { tryAddress }), seconds);
  const { problems, unknownVariables } = configuration;
  if (isStart && problems.length === 0) return configuration;
  // No node will log these, and a mistyped variable may be the cause of a problem.
  for (const unknown of unknownVariables) printWarning(unknownVariableText(unknown));
  if (isCheck) return reportCheckResult(configuration);
  if (problems.length > 0) throw usage(firstProblemWithCount(problems));
  return printAndSucceed(printedConfiguration(configuration.found));
}

/**
 * Reads the configuration, and retries for `seconds` while the machine lacks the node's address. The systemd unit does
 * not restart a node with an invalid configuration, but DHCP, DNS or a VPN may only be late.
 */
async function waitForAddress(read: () => Promise<NodeConfiguration>, seconds: number): Promise<NodeConfiguration> {
  for (let waited = 0; ; waited += 1) {
    const configuration = await read();
    const problem = configuration.problems.find((text) => MISSING_ADDRESS.test(text));
    if (problem === undefined || !(waited < seconds)) return configuration;
    if (waited === 0) printWarning(`waiting ${seconds} s for the network: ${problem}`);
    await delay(systemTimers, 1000);
  }
}

/** Matches the errors that an unassigned address or an unresolved name of this machine causes. */
const MISSING_ADDRESS = /an address of this machine|has no address|is not among --peers|is a wildcard that/;

function printWarning(warning: string): void {
  printErrorLine(`${journalPrefixes(process.stderr.fd).warn ?? ''}${NODE_PROGRAM}: warning: ${warning}`);
}

const EXAMPLES: readonly (readonly [line: string, what: string])[] = [
  [NODE_PROGRAM, `start a single-node cluster on 127.0.0.1:${DEFAULT_PORT}`],
  [
    `${NODE_PROGRAM} --peers 10.0.0.1,10.0.0.2,10.0.0.3 --secret-file secret`,
    'start a three-node cluster by running this command on each machine',
  ],
  [`${NODE_PROGRAM} --peers 127.0.0.1,127.0.0.2 --listen 127.0.0.2`, 'start one of two nodes on the same machine'],
  [`${NODE_PROGRAM} --port 7000 --data none`, 'start a node for tests that writes nothing to disk'],
  [`${NODE_PROGRAM} --config /etc/keyval/node.json --check-config`, 'validate a configuration file'],
];

async function parse(args: readonly string[]): Promise<RawValues> {
  try {
    const parser = commandLine(NODE_PROGRAM, args)
      .usage(`Usage: ${NODE_PROGRAM} [options]\n\n${DESCRIPTION}`)
      .options(nodeCommandOptions)
      .group(COMMON_OPTIONS, 'Common options:')
      .updateStrings({ 'Options:': 'Other options:' })
      .epilogue(`${examplesText(EXAMPLES)}\n\n${EPILOGUE}`);
    return (await parser.parseAsync()) as RawValues;
  } catch (error) {
    throw toUsageError(NODE_PROGRAM, args, [...Object.keys(nodeCommandOptions), 'help', 'version'], error);
  }
}

async function printAndSucceed(text: string): Promise<number> {
  await print(text);
  return ExitCode.ok;
}

/**
 * Prints the result of `--check-config` and returns the exit code. A valid configuration gets a summary on standard
 * output. Warnings and errors go to standard error, one per line.
 */
function reportCheckResult({ problems, warnings, summary }: NodeConfiguration): Promise<number> {
  for (const warning of warnings) printWarning(warning);
  if (problems.length === 0) return printAndSucceed(`the configuration is valid: ${summary}\n`);
  for (const problem of problems) reportFailure(NODE_PROGRAM, usage(problem));
  return Promise.resolve(ExitCode.usage);
}

function firstProblemWithCount([first = '', ...more]: readonly string[]): string {
  if (more.length === 0) return first;
  return `${first} (and ${counted(more.length, 'more error')}; --check-config lists them all)`;
}
