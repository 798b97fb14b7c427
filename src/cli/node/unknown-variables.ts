/** Finds the `KEYVAL_*` environment variables that nothing reads, which are usually mistyped options. */
import { nearest } from '../../base/nearest.ts';
import { variablesOf } from '../config/option.ts';
import { CLIENT_FILE_VARIABLE, clientOptionTable } from '../shared/client-configuration.ts';
import { PASSWORD_VARIABLE } from '../shared/user-options.ts';
import { NODE_FILE_VARIABLE, nodeOptionTable } from './node-option-table.ts';

export const UNKNOWN_VARIABLE = 'an unknown environment variable is ignored';

export interface UnknownVariable {
  readonly variable: string;
  /** The most similar variable of the node or the CLI, or null if none is similar. */
  readonly nearest: string | null;
}

const PREFIX = 'KEYVAL_';

/** The variables that configure the node or the CLI, without the prefix, which would make all names look similar. */
const OPTION_NAMES = [
  ...variablesOf([...nodeOptionTable, ...clientOptionTable]),
  NODE_FILE_VARIABLE,
  CLIENT_FILE_VARIABLE,
  PASSWORD_VARIABLE,
].map((variable) => variable.slice(PREFIX.length));

/** These patterns match `NAME=value`, because only the value distinguishes some injected variables from mistakes. */
const OTHER_USES = [
  // `keyval lock` sets these for its job.
  /^KEYVAL_(?:FENCE|LOCK_KEY|LOCK_JOB|LOCK_ENV_\d*|PERIOD|SLOT)=/,
  // A standalone vine on the same machine reads this.
  /^KEYVAL_VINE_SECRET=/,
  // Launchers, the Debian package, the tools and the tests use these.
  /^KEYVAL_(?:ADDRESS_SECONDS|EXIT_WITH_PARENT|READY_SECONDS|RESTARTED|SKIP_BUILD|LOADGEN_SKIP_LOCK|RUN|URL)=/,
  // Kubernetes and Docker links inject these for a service named keyval or keyval-something.
  /^KEYVAL_(?:[^=]*_)?(?:SERVICE_(?:HOST=|PORT[_=])|PORT_\d+_(?:TCP|UDP|SCTP)[_=]|PORT=\w+:\/\/|NAME=\/|ENV_)/,
];

/** Returns the unknown `KEYVAL_*` variables in any letter case, without their values. An empty variable counts as unset. */
export function findUnknownVariables(environment: Readonly<Record<string, string | undefined>>): UnknownVariable[] {
  return Object.entries(environment).flatMap(([variable, value]) => {
    const upperCase = variable.toUpperCase();
    const name = upperCase.slice(PREFIX.length);
    if (!value || !upperCase.startsWith(PREFIX) || (variable === upperCase && OPTION_NAMES.includes(name))) return [];
    if (OTHER_USES.some((pattern) => pattern.test(`${variable}=${value}`))) return [];
    const near = nearest(name, OPTION_NAMES) ?? OPTION_NAMES.find((known) => known.startsWith(`${name}_`));
    return { variable, nearest: near === undefined ? null : PREFIX + near };
  });
}

/** Formats the warning for standard error. */
export function unknownVariableText({ variable, nearest: near }: UnknownVariable): string {
  return `${UNKNOWN_VARIABLE} (${variable})${near === null ? '' : `; did you mean ${near}?`}`;
}
