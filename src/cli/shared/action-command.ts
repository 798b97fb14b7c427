/**
 * Defines, selects and validates the action (subcommand) of commands such as `keyval cluster ACTION` and `keyval locks
 * ACTION`.
 */

import { nearest } from '../../base/nearest.ts';
import { ExitCode, usage } from '../../errors.ts';
import type { OptionTable } from './command-line.ts';
import { type BytesClient, openClient } from './connection.ts';
import type { Format } from './output.ts';
import type { Values } from './values.ts';

export interface ActionContext {
  readonly client: BytesClient;
  readonly values: Values;
  readonly format: Format;
  /** The first argument after the action's name, or an empty string if there is none. */
  readonly operand: string;
  /** The second argument after the action's name, or an empty string if there is none. */
  readonly second?: string;
}

export interface Action {
  readonly name: string;
  /** The usage line for `--help`, including operands and options. */
  readonly synopsis: string;
  readonly summary: string;
  /** The names of the parent command's options that this action accepts. */
  readonly options?: readonly string[];
  readonly takesOperand?: boolean;
  readonly takesSecond?: boolean;
  /** True if the action diagnoses or recovers a cluster, so that it also runs if the endpoints lead to several. */
  readonly acceptsAnyCluster?: boolean;
  /**
   * Validates the arguments before the client connects to the cluster.
   * @throws KeyvalError KV_USAGE if they are invalid.
   */
  check?(values: Values, operand: string, second: string): void;
  /** Runs the action. The exit code is 0 unless it returns another one or throws. */
  run(context: ActionContext): Promise<number> | Promise<void>;
}

/** The syntax and help text of an action, without its `run` method. */
export type ActionDefinition = Omit<Action, 'run'>;

/** Connects to the cluster, runs `action` and returns its exit code. */
export async function runAction(action: Action, context: Omit<ActionContext, 'client'>): Promise<number> {
  await using client = await openClient(context.values, { acceptsAnyCluster: action.acceptsAnyCluster === true });
  return (await action.run({ ...context, client })) ?? ExitCode.ok;
}

export interface ActionCommand<A extends ActionDefinition = ActionDefinition> {
  readonly name: string;
  readonly actions: readonly A[];
  readonly options: OptionTable;
}

/**
 * Returns the action called `name`, after validating its operands and options.
 * @throws KeyvalError KV_USAGE if the action is unknown or does not accept the arguments.
 */
export function selectAction<A extends ActionDefinition>(
  command: ActionCommand<A>,
  name: string,
  operand: string,
  values: Values,
  second = '',
): A {
  const action = actionOf(command, name);
  if (operand !== '' && !action.takesOperand)
    throw usage(`unexpected argument '${operand}'; usage: keyval ${command.name} ${action.synopsis}`);
  if (second !== '' && !action.takesSecond)
    throw usage(`unexpected argument '${second}'; usage: keyval ${command.name} ${action.synopsis}`);
  checkOptions(command, action, values);
  action.check?.(values, operand, second);
  return action;
}

function actionOf<A extends ActionDefinition>({ actions }: ActionCommand<A>, name: string): A {
  const action = actions.find((one) => one.name === name);
  if (action !== undefined) return action;
  const names = actions.map((one) => one.name);
  const near = nearest(name, names);
  throw usage(
    `unknown action '${name}'; ${near === null ? `expected one of ${names.join(', ')}` : `did you mean ${near}?`}`,
  );
}

/**
 * Rejects an option that belongs to another action of the same command, because it would otherwise be silently ignored.
 */
function checkOptions({ name, actions, options }: ActionCommand, action: ActionDefinition, values: Values): void {
  const foreign = Object.keys(options).find((option) => values.isGiven(option) && !action.options?.includes(option));
  if (foreign === undefined) return;
  const owner = actions.find((one) => one.options?.includes(foreign));
  throw usage(`--${foreign} applies to ${name} ${owner?.name}, not to ${name} ${action.name}`);
}
