/** The three forms in which a command is defined. */
import type { Right } from '../../node/access/user.ts';
import type { Connection } from '../connection.ts';
import type { NativeKeys } from '../execution/native-keys.ts';
import type { Overlay } from '../execution/overlay.ts';
import type { Script } from '../lua/engine.ts';
import type { PendingReply } from '../output.ts';
import { type Reply, ReplyError } from '../reply.ts';
import { optionOf } from './arguments.ts';

/** A command's name as the client sent it, followed by its arguments. */
export type Args = readonly string[];

/** What a unit may do. Every effect other than `read` and `write` can release a lock (X8). */
export type Effect = 'read' | 'write' | 'delete' | 'remove' | 'push' | 'publish' | 'script' | 'unlock' | 'several';

/** The values that a script may read. */
export type ValueUse = 'none' | 'collections' | 'any';

interface Named {
  /** The name in lower case. */
  readonly name: string;
  /** As in Redis, the number of arguments including the name. A negative number is a minimum. */
  readonly arity: number;
  /** The arities of all its subcommands, by their names in lower case. `keyval import` reports others as missing. */
  readonly subcommands?: Readonly<Record<string, number>>;
}

/** A command that works on the keys of one slot, or on a channel. */
export interface DataCommand extends Named {
  readonly form: 'data';
  /** The permissions that the command needs for each of its keys. */
  readonly rights: readonly Right[] | ((args: Args) => readonly Right[]);
  readonly effect: Effect | ((args: Args, now: { readonly unixMs: number }) => Effect);
  /** True if the command only deletes its key, so that its effect is the same if the key has expired (X3). */
  readonly isPlainDelete?: boolean;
  /** True if `run` can take a millisecond, so that the command is paced like a script. */
  readonly isSlow?: boolean;
  /** True if `run` uses no value although it needs `read`. */
  readonly ignoresValues?: boolean;
  /** True for a write whose reply can contain a value. */
  readonly returnsValues?: boolean;
  /** True for the commands of collections. Only they use values without needing `read`. */
  readonly opensCollections?: boolean;
  /**
   * Set if `send` starts with one request, which can be a step of a wave (X27). A `replace` may
   * store any value, and an `increment` reads its key again if it fails.
   */
  readonly waveRole?: 'plain' | 'replace' | 'increment' | undefined;
  /** Returns false if `send` will probably return undefined, so that a wave plans a transaction. */
  hasRequest?(args: Args): boolean;
  /** Returns the permissions for the key at this index of the call's keys, if they are fewer than `rights`. */
  rightsOfKey?(at: number): readonly Right[];
  /** Returns the indexes of the keys in `args`. By default, the first argument is the only key. */
  keyIndexes?(args: Args): readonly number[];
  /** Adds the prefixes of the databases, if some keys may be outside the call's own. */
  withPrefixes?(args: Args, prefix: string): Args;
  /** Estimates which values a script reads. A wrong estimate only costs time (Y14). */
  valueUseOf?(script: Script): ValueUse;
  /** Returns true if a script's source names no command that writes. A wrong estimate only costs time (X4). */
  onlyReads?(script: Script): boolean;
  /** Loads what `run` needs. The connection's later commands wait for a returned promise. */
  prepare?(call: Call): Promise<void> | void;
  /** Runs the command in a transaction (X2). It must not change the overlay if it throws a ReplyError. */
  run(overlay: Overlay, args: Args, call: Call): Reply;
  /** Sends the command as a native request (X1). It returns undefined if these arguments need a transaction. */
  send?(keys: NativeKeys, args: Args, call: Call): Promise<Reply> | undefined;
}

/** A command that is equivalent to one data command for each of its keys. */
export interface MultiKeyCommand extends Named {
  readonly form: 'multi-key';
  /** False if only `--redis-cross-slot split` allows keys in several slots (X6). */
  readonly isSplitByDefault: boolean;
  readonly part: DataCommand;
  /** Returns the arguments of `part` for each key. */
  split(args: Args): Args[];
  merge(replies: readonly Reply[]): Reply;
}

/** A command that the connection serves itself. */
export interface ConnectionCommand extends Named {
  readonly form: 'connection';
  /**
   * Where the command may be used, apart from on its own: in MULTI blocks and scripts, or in MULTI blocks only. Such a
   * command must reply synchronously. With `control`, it runs immediately even after MULTI.
   */
  readonly scope?: 'script' | 'block' | 'control';
  /** True if a MULTI block computes the reply when it queues the command, so that many of them cannot stall EXEC. */
  readonly isServedWhenQueued?: boolean;
  /** True if the command starts when the earlier units have ended. Later commands wait for any returned promise. */
  readonly isBarrier?: boolean;
  readonly isAllowedBeforeLogin?: boolean;
  /** True if a RESP2 connection may send the command while it has subscriptions. */
  readonly isAllowedWhileSubscribed?: boolean;
  /** True if the command fails after an invalid database was selected (X18). */
  readonly usesDatabase?: boolean;
  /** Throws the errors that make a MULTI block fail when the command is queued, such as an unknown subcommand. */
  check?(args: Args): void;
  /** Returns the reply, or undefined if the command has sent or reserved its replies itself. */
  serve(connection: Connection, args: Args): Reply | undefined | Promise<Reply | undefined>;
}

export type Command = DataCommand | MultiKeyCommand | ConnectionCommand;

/** A data command that a client has sent. In `args` and `keys`, each key has the prefix of its database. */
export interface Call {
  readonly connection: Connection;
  /** The prefix of the call's database. */
  readonly prefix: string;
  readonly command: DataCommand;
  readonly args: Args;
  readonly keys: readonly string[];
  /** The script that `prepare` has found, if the command runs one. */
  script: Script | null;
  /** The reply that the call is part of, once it has been submitted. */
  reply: PendingReply | null;
}

export const READ: readonly Right[] = ['read'];
export const WRITE: readonly Right[] = ['write'];
export const READ_WRITE: readonly Right[] = ['read', 'write'];

export function mayWrite(command: Command): boolean {
  if (command.form === 'connection') return command.name.startsWith('flush') || command.name === 'kv.limit';
  return (command.form === 'data' ? command : command.part).effect !== 'read';
}

export function rightsOf({ command: { rights }, args }: Call): readonly Right[] {
  return typeof rights === 'function' ? rights(args) : rights;
}

/** Returns false if a call only overwrites, deletes, tests or prolongs its keys. */
export function usesValues(call: Call): boolean {
  return call.command.opensCollections || (!call.command.ignoresValues && rightsOf(call).includes('read'));
}

/** Returns the name of the command or subcommand, such as `memory|usage`, if it has the wrong number of arguments. */
export function findWrongArity({ name, arity, subcommands }: Named, args: Args): string | null {
  if (arity > 0 ? args.length !== arity : args.length < -arity) return name;
  if (subcommands === undefined) return null;
  const own = optionOf(args[1]);
  if (!Object.hasOwn(subcommands, own)) return null;
  return findWrongArity({ name: `${name}|${own}`, arity: subcommands[own] as number }, args);
}

/** Returns the reply of a multi-key command, which is the first error of its parts if there is one. */
export function mergeOrFail(command: MultiKeyCommand, replies: readonly Reply[]): Reply {
  return replies.find((reply) => reply instanceof ReplyError) ?? command.merge(replies);
}
