/** Instantiates the interpreter's WebAssembly module without access to the system, and declares its C API (X11). */
import { luaWasmBase64 } from '../../io/lua/wasm-file.ts';

/** TypeScript declares WebAssembly only in its library for browsers. */
declare const WebAssembly: {
  compile(bytes: Uint8Array): Promise<WasmModule>;
  Module: { new (bytes: Uint8Array): WasmModule; imports(module: WasmModule): { module: string; name: string }[] };
  Instance: new (module: WasmModule, imports: object) => { readonly exports: unknown };
};

export type WasmModule = object;
type Callback = (...args: number[]) => unknown;

/** The exports that the engine uses. `L` is the address of a Lua state, and a string is an address too. */
export interface CApi {
  readonly memory: { readonly buffer: ArrayBuffer; grow(pages: number): number };
  readonly __indirect_function_table: {
    get(pointer: number): Callback;
    set(pointer: number, value: unknown): void;
    grow(count: number): number;
  };
  __wasm_call_ctors(): void;
  emscripten_stack_init(): void;
  emscripten_stack_get_base(): number;
  emscripten_stack_get_end(): number;
  emscripten_stack_get_current(): number;
  _emscripten_stack_restore(pointer: number): void;
  setThrew(threw: number, value: number): void;
  malloc(bytes: number): number;
  realloc(pointer: number, bytes: number): number;
  free(pointer: number): void;
  luaL_newstate(): number;
  luaopen_base(L: number): number;
  luaopen_table(L: number): number;
  luaopen_string(L: number): number;
  luaopen_math(L: number): number;
  luaL_loadbuffer(L: number, source: number, length: number, name: number): number;
  luaL_where(L: number, level: number): void;
  luaL_checknumber(L: number, index: number): number;
  luaL_checkinteger(L: number, index: number): number;
  luaL_optinteger(L: number, index: number, fallback: number): number;
  luaL_checklstring(L: number, index: number, length: number): number;
  luaL_argerror(L: number, index: number, message: number): never;
  lua_call(L: number, args: number, results: number): void;
  lua_pcall(L: number, args: number, results: number, handler: number): number;
  lua_error(L: number): never;
  lua_gc(L: number, what: number, data: number): number;
  lua_setallocf(L: number, allocator: number, data: number): void;
  lua_sethook(L: number, hook: number, mask: number, count: number): void;
  lua_getstack(L: number, level: number, record: number): number;
  lua_getinfo(L: number, what: number, record: number): number;
  lua_checkstack(L: number, slots: number): number;
  lua_gettop(L: number): number;
  lua_settop(L: number, index: number): void;
  lua_insert(L: number, index: number): void;
  lua_replace(L: number, index: number): void;
  lua_concat(L: number, count: number): void;
  lua_type(L: number, index: number): number;
  lua_isnumber(L: number, index: number): number;
  lua_objlen(L: number, index: number): number;
  lua_toboolean(L: number, index: number): number;
  lua_tonumber(L: number, index: number): number;
  lua_tolstring(L: number, index: number, length: number): number;
  lua_tocfunction(L: number, index: number): number;
  lua_pushnil(L: number): void;
  lua_pushvalue(L: number, index: number): void;
  lua_pushboolean(L: number, value: number): void;
  lua_pushnumber(L: number, value: number): void;
  lua_pushlstring(L: number, bytes: number, length: number): void;
  lua_pushlightuserdata(L: number, pointer: number): void;
  lua_pushcclosure(L: number, pointer: number, upvalues: number): void;
  lua_createtable(L: number, items: number, fields: number): void;
  lua_next(L: number, index: number): number;
  lua_rawget(L: number, index: number): void;
  lua_rawgeti(L: number, index: number, key: number): void;
  lua_rawset(L: number, index: number): void;
  lua_rawseti(L: number, index: number, key: number): void;
}

/** The results of `lua_type`. */
export const TYPE = { none: -1, nil: 0, boolean: 1, lightUserdata: 2, number: 3, string: 4, table: 5 } as const;
export const GLOBALS_INDEX: number = -10002;

/** Emscripten implements `longjmp`, and thereby Lua's errors, as an exception of the host. */
const LONG_JUMP: symbol = Symbol('longjmp');

export function compileInterpreter(): Promise<WasmModule> {
  return WebAssembly.compile(Buffer.from(luaWasmBase64, 'base64'));
}

/** Creates an instance whose system calls all throw. `onHeapFull` must throw too, because the memory may not grow. */
export function instantiate(module: WasmModule, memoryBytes: number, onHeapFull: () => never): CApi {
  const provided: Record<string, Callback> = {
    emscripten_resize_heap: onHeapFull,
    // The C library reads the environment at its start. A non-zero result reports a failure.
    environ_sizes_get: () => 1,
    _emscripten_throw_longjmp: () => {
      throw LONG_JUMP;
    },
    invoke_vii: (pointer: number, first: number, second: number) => {
      const stack = c.emscripten_stack_get_current();
      try {
        table.get(pointer)(first, second);
      } catch (error) {
        // Any other exception passes through every `pcall` of the script.
        if (error !== LONG_JUMP) throw error;
        c._emscripten_stack_restore(stack);
        c.setThrew(1, 0);
      }
    },
  };
  const imports: Record<string, Record<string, Callback>> = {};
  for (const { module: group, name } of WebAssembly.Module.imports(module)) {
    imports[group] ??= {};
    imports[group][name] = provided[name] ?? forbidden(name);
  }
  const c = new WebAssembly.Instance(module, imports).exports as CApi;
  const table = c.__indirect_function_table;
  c.memory.grow(Math.ceil((memoryBytes - c.memory.buffer.byteLength) / 65536));
  c.emscripten_stack_init();
  c.__wasm_call_ctors();
  return c;
}

function forbidden(name: string): Callback {
  return () => {
    throw new Error(`the interpreter called ${name}`);
  };
}

/** A function table accepts only WebAssembly functions, so these modules import a function `e.f` and export it as `f`. */
const ADAPTERS: Readonly<Record<'function' | 'hook' | 'allocator', WasmModule>> = {
  function: adapterOf([1, 0x7f, 1, 0x7f]),
  hook: adapterOf([2, 0x7f, 0x7f, 0]),
  allocator: adapterOf([4, 0x7f, 0x7f, 0x7f, 0x7f, 1, 0x7f]),
};

function adapterOf(signature: readonly number[]): WasmModule {
  const header = [0, 0x61, 0x73, 0x6d, 1, 0, 0, 0];
  const types = [1, signature.length + 2, 1, 0x60, ...signature];
  const imports = [2, 7, 1, 1, 0x65, 1, 0x66, 0, 0];
  const exports = [7, 5, 1, 1, 0x66, 0, 0];
  return new WebAssembly.Module(Uint8Array.from([...header, ...types, ...imports, ...exports]));
}

/** Returns a C function pointer to `callback`, with the signature of a `lua_CFunction`, `lua_Hook` or `lua_Alloc`. */
export function pointerTo(c: CApi, kind: keyof typeof ADAPTERS, callback: Callback): number {
  const { f } = new WebAssembly.Instance(ADAPTERS[kind], { e: { f: callback } }).exports as { f: unknown };
  const pointer = c.__indirect_function_table.grow(1);
  c.__indirect_function_table.set(pointer, f);
  return pointer;
}
