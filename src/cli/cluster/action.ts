/** The interface for actions (subcommands) such as `keyval cluster status` and `keyval locks ls`. */
import type { BytesClient } from '../shared/connection.ts';
import type { Format } from '../shared/output.ts';
import type { Values } from '../shared/values.ts';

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
  /** A previous name of the action, which is still accepted so that existing scripts work. */
  readonly formerName?: string;
  /** The usage line for `--help`, including operands and options. */
  readonly synopsis: string;
  readonly summary: string;
  /** The names of the parent command's options that this action accepts. */
  readonly options: readonly string[];
  readonly takesOperand: boolean;
  readonly takesSecond?: boolean;
  /**
   * Validates the arguments before the client connects to the cluster.
   * @throws KeyvalError KV_USAGE if they are invalid.
   */
  check?(values: Values, operand: string, second: string): void;
  /** Runs the action and returns the exit code. */
  run(context: ActionContext): Promise<number>;
}
