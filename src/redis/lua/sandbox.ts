/** An interpreter with the globals that scripts may use (X13). It serves one user at a time (X11). */
import { type Reply, ReplyError } from '../reply.ts';
import type { Attempt, Library } from './attempt.ts';
import { bitLibrary } from './bit-library.ts';
import { decodeJson } from './json-decoder.ts';
import { encodeJson } from './json-encoder.ts';
import { NEEDS_WATCHDOG, stopped } from './limits.ts';
import { type Image, Machine } from './machine.ts';
import { redisLibrary } from './redis-library.ts';
import { wrapStandardLibrary } from './standard-library.ts';
import { structLibrary } from './struct-library.ts';
import { popReply, pushReply, untilNul } from './values.ts';
import { GLOBALS_INDEX, pointerTo, TYPE, type WasmModule } from './wasm.ts';

/** The number of instructions between two checks of the time. */
const HOOK_INSTRUCTIONS = 50;
const COUNT_HOOK_MASK = 8;
/** A stack that has overflowed is deeper than this, because Lua allows 200 nested C calls. */
const DEEP_CALLS = 150;
const SOURCE_NAME = '@user_script';

/** The stack of an image holds these values. */
const SLOT = { globals: 1, errorHandler: 2, script: 3 } as const;

/**
 * Moves the allowed globals behind a read-only view, removes all others, and returns the table behind the view. Its
 * argument is the value of `cjson.null`.
 */
const PRELUDE = `
local G, error, type, tostring, pairs, setmetatable, rawset = _G, error, type, tostring, pairs, setmetatable, rawset
local views, globals = {}, {}
local function rejectWrite() error('Attempt to modify a readonly table', 2) end
local function protect(view, content)
  views[view] = true
  return setmetatable(view, {__index = content, __newindex = rejectWrite, __metatable = false})
end
redis.LOG_DEBUG, redis.LOG_VERBOSE, redis.LOG_NOTICE, redis.LOG_WARNING = 0, 1, 2, 3
redis.REPL_NONE, redis.REPL_AOF, redis.REPL_SLAVE, redis.REPL_REPLICA, redis.REPL_ALL = 0, 1, 2, 2, 3
redis.REDIS_VERSION, redis.REDIS_VERSION_NUM = '7.2.0', 0x070200
cjson.null = ...
string.dump, string.gfind, table.setn = nil
for _, name in pairs({'_VERSION', 'assert', 'error', 'getmetatable', 'ipairs', 'next', 'pairs', 'pcall', 'rawequal', 'rawget',
    'select', 'setmetatable', 'tonumber', 'tostring', 'type', 'unpack', 'xpcall',
    'bit', 'cjson', 'math', 'redis', 'string', 'struct', 'table'}) do
  globals[name] = type(G[name]) == 'table' and protect({}, G[name]) or G[name]
end
globals._G = G
function globals.rawset(target, ...)
  if views[target] then error('Attempt to modify a readonly table', 0) end
  return rawset(target, ...)
end
setmetatable(globals, {__index = function(_, name)
  if name == 'cmsgpack' then error("keyval does not provide the Lua library 'cmsgpack'; use cjson or struct", 2) end
  error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
end})
for name in pairs(G) do G[name] = nil end
protect(G, globals)
return globals`;

export class Sandbox {
  readonly #lua: Machine;
  readonly #empty: Image;
  /** The user whose data may be in the memory. */
  #user: string | undefined;
  #attempt: Attempt | undefined;
  /** Where the script raised the error that ended it. */
  #errorPosition = '';

  constructor(module: WasmModule) {
    const lua = new Machine(module);
    const { c, L } = lua;
    const current = (): Attempt => this.#attempt as Attempt;
    this.#lua = lua;
    for (const open of [c.luaopen_base, c.luaopen_table, c.luaopen_string, c.luaopen_math]) open(L);
    c.lua_settop(L, 0);
    this.#addLibrary('redis', redisLibrary(lua, current));
    this.#addLibrary('cjson', { encode: () => encodeJson(lua, current()), decode: () => decodeJson(lua, current()) });
    this.#addLibrary('bit', bitLibrary(lua, current));
    this.#addLibrary('struct', structLibrary(lua, current));
    wrapStandardLibrary(lua, current);
    c.lua_settop(L, 0);
    lua.load(PRELUDE, '=sandbox');
    c.lua_pushlightuserdata(L, 0);
    c.lua_call(L, 1, 1);
    lua.pushFunction(() => this.#onError());
    const hook = pointerTo(c, 'hook', () => current().checkTime());
    c.lua_sethook(L, hook, COUNT_HOOK_MASK, HOOK_INSTRUCTIONS);
    this.#empty = lua.save();
  }

  #addLibrary(name: string, library: Library): void {
    const lua = this.#lua;
    lua.c.lua_createtable(lua.L, 0, 0);
    const table = lua.top();
    for (const [field, callback] of Object.entries(library)) {
      lua.pushFunction(callback);
      lua.setField(table, field);
    }
    lua.setField(GLOBALS_INDEX, name);
  }

  /** Erases the data of any other user, so that a memory bug in Lua cannot reveal it. */
  assignTo(user: string): void {
    if (user !== this.#user) this.#lua.erase();
    this.#user = user;
  }

  /**
   * Returns an image with the compiled script, which is valid in every sandbox. Returns null instead if the script
   * exceeds the small heap, or its syntax error. The caller must provide a watchdog.
   */
  compile(source: string): Image | null | ReplyError {
    const lua = this.#lua;
    try {
      lua.restore(this.#empty);
      return this.#load(source) ? lua.save() : this.#syntaxError();
    } catch (error) {
      if (error !== NEEDS_WATCHDOG) throw error;
      lua.restore(this.#empty);
      lua.useReserve();
      return this.#load(source) ? null : this.#syntaxError();
    }
  }

  #load(source: string): boolean {
    // Lua takes a source that starts with ESC for bytecode. After a space, the same byte is a syntax error.
    return this.#lua.load(` ${source}`, SOURCE_NAME);
  }

  #syntaxError(): ReplyError {
    return new ReplyError(`ERR Error compiling script (new function): ${this.#lua.string(-1)}`);
  }

  /** Runs a script from a clean state. `image` is the result of `compile`. */
  run(attempt: Attempt, image: Image | null): Reply {
    const lua = this.#lua;
    const { script, keys, args } = attempt.run;
    if (!image) attempt.requireWatchdog();
    lua.restore(image ?? this.#empty);
    if (attempt.hasWatchdog) lua.useReserve();
    if (!image) this.#load(script.source);
    this.#attempt = attempt;
    this.#errorPosition = '';
    try {
      this.#setGlobal('KEYS', keys);
      this.#setGlobal('ARGV', args);
      if (lua.c.lua_pcall(lua.L, 0, 1, SLOT.errorHandler) === 0) return popReply(lua, attempt);
      return new ReplyError(`${this.#errorText()} script: ${script.sha}${this.#errorPosition}`);
    } finally {
      this.#attempt = undefined;
    }
  }

  #setGlobal(name: string, items: readonly string[]): void {
    this.#lua.pushString(name);
    pushReply(this.#lua, items, 2);
    this.#lua.c.lua_rawset(this.#lua.L, SLOT.globals);
  }

  /** Records the line of an uncaught error while its call stack still exists. Endless recursion counts as a limit. */
  #onError(): number {
    const lua = this.#lua;
    if (lua.position(DEEP_CALLS) !== undefined && lua.string(1).endsWith('stack overflow')) {
      throw stopped('overflowed its stack', 'check it for endless recursion');
    }
    // A function of a library or of the prelude may have raised the error on behalf of the script.
    const position = [1, 2, 3].map((level) => lua.position(level)).find((found) => found?.source === SOURCE_NAME);
    if (position !== undefined) this.#errorPosition = `, on ${SOURCE_NAME}:${position.line}.`;
    return 1;
  }

  #errorText(): string {
    const lua = this.#lua;
    const type = lua.type(SLOT.script);
    if (type === TYPE.table) return untilNul(lua.stringField(SLOT.script, 'err') ?? 'ERR unknown error');
    if (type === TYPE.boolean) return `ERR ${lua.c.lua_toboolean(lua.L, SLOT.script) !== 0}`;
    return `ERR ${type === TYPE.nil ? 'nil' : untilNul(lua.string(SLOT.script))}`;
  }
}
