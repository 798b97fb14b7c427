/** The functions of the `redis` table (X12). */
import { hash } from 'node:crypto';
import { formatDouble, ReplyError } from '../reply.ts';
import type { Attempt, CurrentAttempt, Library } from './attempt.ts';
import type { Machine } from './machine.ts';
import { pushReply, pushWrapped, untilNul } from './values.ts';
import { TYPE } from './wasm.ts';

export function redisLibrary(lua: Machine, current: CurrentAttempt): Library {
  const { c, L } = lua;
  return {
    call: () => (runCommand(lua, current()) ? 1 : c.lua_error(L)),
    pcall: () => {
      runCommand(lua, current());
      return 1;
    },
    error_reply: () => wrapArgument(lua, 'err', withErrorCode),
    status_reply: () => wrapArgument(lua, 'ok', (text) => text),
    sha1hex: () => {
      if (lua.top() !== 1) raise(lua, 'wrong number of arguments');
      lua.pushString(hash('sha1', Buffer.from(lua.string(1), 'latin1')));
      return 1;
    },
    // The message is discarded, so that a client cannot flood the node's log.
    log: () => {
      if (lua.top() < 2) raise(lua, 'redis.log() requires two arguments or more.');
      if (lua.type(1) !== TYPE.number) raise(lua, 'First argument must be a number (log level).');
      const level = Math.trunc(c.lua_tonumber(L, 1));
      return level >= 0 && level <= 3 ? 0 : raise(lua, 'Invalid debug level.');
    },
    replicate_commands: () => {
      c.lua_pushboolean(L, 1);
      return 1;
    },
    // Every write is replicated, whatever the flags are.
    set_repl: () => {
      if (lua.top() !== 1) raise(lua, 'redis.set_repl() requires one argument.');
      const flags = Math.trunc(c.lua_tonumber(L, 1));
      if (flags >= 0 && flags <= 3) return 0;
      return raise(lua, 'Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.');
    },
    setresp: () => {
      if (lua.top() !== 1) raise(lua, 'redis.setresp() requires one argument.');
      const version = c.lua_tonumber(L, 1);
      current().protocol = version === 2 || version === 3 ? version : raise(lua, 'RESP version must be 2 or 3.');
      return 0;
    },
  };
}

/** Runs the command on the stack, pushes its reply, and returns whether it succeeded. */
function runCommand(lua: Machine, attempt: Attempt): boolean {
  let reply = attempt.replay();
  if (reply === undefined) {
    const args = commandOf(lua, attempt);
    reply = args instanceof ReplyError ? args : attempt.call(args);
    attempt.record(reply);
  }
  lua.c.lua_settop(lua.L, 0);
  pushReply(lua, reply, attempt.protocol);
  return !(reply instanceof ReplyError);
}

function commandOf(lua: Machine, attempt: Attempt): string[] | ReplyError {
  const count = lua.top();
  if (count === 0) return new ReplyError('ERR Please specify at least one argument for this redis lib call');
  const args: string[] = [];
  for (let index = 1; index <= count; index++) {
    const type = lua.type(index);
    if (type !== TYPE.string && type !== TYPE.number) {
      return new ReplyError('ERR Lua redis lib command arguments must be strings or integers');
    }
    // Lua's own conversion keeps only 14 digits, but also the sign of NaN. Adding 0 removes that of -0.
    const number = type === TYPE.number ? lua.c.lua_tonumber(lua.L, index) + 0 : Number.NaN;
    const arg = Number.isNaN(number) ? lua.string(index) : formatDouble(number);
    // A replay would not repeat the allocation that converts NaN.
    if (type === TYPE.number && Number.isNaN(number) && attempt.run.journal) attempt.run.journal.isComplete = false;
    attempt.countExport(arg.length);
    args.push(arg);
  }
  return args;
}

function wrapArgument(lua: Machine, field: 'ok' | 'err', convert: (text: string) => string): number {
  if (lua.top() === 1 && lua.type(1) === TYPE.string) pushWrapped(lua, field, convert(lua.string(1)));
  else pushWrapped(lua, 'err', 'ERR wrong number or type of arguments');
  return 1;
}

/** Redis takes the first word of an error as its code, and adds `ERR` to a single word. */
function withErrorCode(text: string): string {
  const words = untilNul(text).replace(/^-/, '');
  return words.includes(' ') ? words : `ERR ${words}`;
}

function raise(lua: Machine, message: string): never {
  pushWrapped(lua, 'err', `ERR ${message}`);
  return lua.c.lua_error(lua.L);
}
