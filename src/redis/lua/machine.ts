/**
 * One instance of the interpreter: its memory, and helpers for its stack.
 *
 * The memory holds C's static data, C's stack, a reserve of 16 MiB and a small heap, in this order. Between runs, all
 * state is in the static data and the small heap, so copying an image over them resets the interpreter. The reserve is
 * one allocated block, which a run may free only under a watchdog. Other runs therefore have only small strings and
 * tables, for which every single instruction is quick.
 */
import { MEMORY_BYTES_MAX, NEEDS_WATCHDOG, outOfMemory } from './limits.ts';
import { type CApi, instantiate, pointerTo, TYPE, type WasmModule } from './wasm.ts';

/** An upper bound for the static data and the stack of the pinned interpreter. */
const FIXED_BYTES = 65 * 65536;
const SMALL_HEAP_BYTES = 3 * 65536;
/** Emscripten leaves the addresses below this one unused. */
const STATIC_START = 1024;
/** Covers the size that the allocator stores at the end of a block. */
const FOOTER_BYTES = 16;
/** The run of zeros that marks the end of the used stack. It is longer than any frame of a C function. */
const UNUSED_STACK: Buffer = Buffer.alloc(32 * 1024);
const SCRATCH_BYTES = 1024;
/** Up to this length, a loop copies a string faster than a call to Buffer does. */
const SHORT_STRING = 24;

/** A copy of the interpreter's state. */
export type Image = readonly { readonly address: number; readonly bytes: Uint8Array }[];

export class Machine {
  readonly c: CApi;
  readonly L: number;
  readonly #bytes: Buffer;
  readonly #words: Int32Array;
  readonly #reserve: number;
  /** The bottom of C's stack, which is free for passing strings. The word after it receives lengths. */
  readonly #scratch: number;
  /** A `lua_Alloc` that calls `#allocate`. */
  readonly #allocator: number;
  #hasReserve = false;
  /** The end of the part of the reserve that has been used since the last `erase`. */
  #usedReserveEnd = 0;

  constructor(module: WasmModule) {
    const c = instantiate(module, FIXED_BYTES + MEMORY_BYTES_MAX + SMALL_HEAP_BYTES, () => {
      throw this.#hasReserve ? outOfMemory() : NEEDS_WATCHDOG;
    });
    this.c = c;
    this.#bytes = Buffer.from(c.memory.buffer);
    this.#words = new Int32Array(c.memory.buffer);
    this.#scratch = c.emscripten_stack_get_end();
    this.#reserve = c.malloc(MEMORY_BYTES_MAX);
    this.L = c.luaL_newstate();
    this.#allocator = pointerTo(c, 'allocator', (_data, address, _oldBytes, bytes) => {
      if (bytes !== 0) return this.#allocate(bytes, address);
      c.free(address);
      return 0;
    });
  }

  /** Allocates or resizes a block, and records how much of the reserve is used. */
  #allocate(bytes: number, oldAddress: number = 0): number {
    const address = this.c.realloc(oldAddress, bytes);
    if (address === 0) throw outOfMemory();
    if (address < this.#reserve + MEMORY_BYTES_MAX)
      this.#usedReserveEnd = Math.max(this.#usedReserveEnd, address + bytes);
    return address;
  }

  /** Zeroes the parts of the stack and the heap that runs have used. Only `restore` may follow. */
  erase(): void {
    const bytes = this.#bytes;
    const { length } = UNUSED_STACK;
    let start = this.c.emscripten_stack_get_base();
    while (start >= length && UNUSED_STACK.compare(bytes, start - length, start) !== 0) start -= length;
    bytes.fill(0, start, Math.max(this.#reserve, this.#usedReserveEnd));
    bytes.fill(0, this.#reserve + MEMORY_BYTES_MAX);
    bytes.fill(0, this.#scratch, this.#scratch + SCRATCH_BYTES);
    this.#usedReserveEnd = 0;
  }

  /** Collects garbage and returns the state. The reserve must not be in use. */
  save(): Image {
    const { c } = this;
    c.lua_gc(this.L, 2, 0);
    const heapStart = c.emscripten_stack_get_base();
    // The allocator, emmalloc, stores the end of its heap in the heap's third word.
    const heapEnd = this.#word(heapStart + 8);
    const ranges = [
      [STATIC_START, this.#scratch],
      [heapStart, this.#reserve],
      [this.#reserve + MEMORY_BYTES_MAX - FOOTER_BYTES, heapEnd],
    ] as const;
    return ranges.map(([address, end]) => ({ address, bytes: new Uint8Array(this.#bytes.subarray(address, end)) }));
  }

  /** Resets the interpreter, also if an exception has abandoned it in the middle of a call. */
  restore(image: Image): void {
    for (const { address, bytes } of image) this.#bytes.set(bytes, address);
    this.c._emscripten_stack_restore(this.c.emscripten_stack_get_base());
    this.#hasReserve = false;
  }

  /** Lets the script use all of its memory, until the next `restore`. */
  useReserve(): void {
    this.c.free(this.#reserve);
    this.c.lua_setallocf(this.L, this.#allocator, 0);
    this.#hasReserve = true;
  }

  /** Compiles source text, and pushes the function or an error message. Returns whether it compiled. */
  load(source: string, name: string): boolean {
    const address = this.#allocate(source.length + 1);
    this.#bytes.write(source, address, 'latin1');
    const status = this.c.luaL_loadbuffer(this.L, address, source.length, this.#cString(name));
    this.c.free(address);
    return status === 0;
  }

  type(index: number): number {
    return this.c.lua_type(this.L, index);
  }

  top(): number {
    return this.c.lua_gettop(this.L);
  }

  pop(count: number = 1): void {
    this.c.lua_settop(this.L, -count - 1);
  }

  /** Returns the string at `index`. A number there is converted in place, and any other value reads as empty. */
  string(index: number): string {
    const lengthAddress = this.#scratch + SCRATCH_BYTES;
    const address = this.c.lua_tolstring(this.L, index, lengthAddress);
    return this.#bytes.toString('latin1', address, address + this.#word(lengthAddress));
  }

  /** Returns a string argument, or raises Lua's usual error for another type. */
  checkString(index: number): string {
    this.c.luaL_checklstring(this.L, index, 0);
    return this.string(index);
  }

  /** Like `checkString`, but returns a view, which is valid while the argument is on the stack. */
  checkBytes(index: number): Buffer {
    const address = this.c.luaL_checklstring(this.L, index, 0);
    return this.#bytes.subarray(address, address + this.c.lua_objlen(this.L, index));
  }

  pushString(text: string): void {
    const { length } = text;
    const address = length <= SCRATCH_BYTES ? this.#scratch : this.#allocate(length);
    if (length > SHORT_STRING) this.#bytes.write(text, address, 'latin1');
    else for (let i = 0; i < length; i++) this.#bytes[address + i] = text.charCodeAt(i);
    this.c.lua_pushlstring(this.L, address, length);
    if (length > SCRATCH_BYTES) this.c.free(address);
  }

  /** Pushes a function of the host, which takes its arguments from the stack and returns the number of its results. */
  pushFunction(callback: () => number): void {
    this.c.lua_pushcclosure(this.L, pointerTo(this.c, 'function', callback), 0);
  }

  /** Pushes a field of the table at the absolute `index`, ignoring metatables, and returns its type. */
  pushField(index: number, name: string): number {
    this.pushString(name);
    this.c.lua_rawget(this.L, index);
    return this.type(-1);
  }

  /** Returns a field of the table at the absolute `index` if it is a string. */
  stringField(index: number, name: string): string | undefined {
    const text = this.pushField(index, name) === TYPE.string ? this.string(-1) : undefined;
    this.pop();
    return text;
  }

  /** Pops a value into a field of the table at the absolute `index`, ignoring metatables. */
  setField(index: number, name: string): void {
    this.pushString(name);
    this.c.lua_insert(this.L, -2);
    this.c.lua_rawset(this.L, index);
  }

  /** Raises a Lua error, which starts with the position of the call in the script. */
  raise(message: string): never {
    this.c.lua_checkstack(this.L, 2);
    this.c.luaL_where(this.L, 1);
    this.pushString(message);
    this.c.lua_concat(this.L, 2);
    return this.c.lua_error(this.L);
  }

  raiseForArgument(index: number, message: string): never {
    return this.c.luaL_argerror(this.L, index, this.#cString(message));
  }

  /** Returns the source name and line of a function on the call stack. The line of a C function is -1. */
  position(level: number): { readonly source: string; readonly line: number } | undefined {
    // The record follows the string of options.
    const record = this.#scratch + 4;
    if (this.c.lua_getstack(this.L, level, record) === 0) return undefined;
    this.c.lua_getinfo(this.L, this.#cString('Sl'), record);
    // These are the offsets of `source` and `currentline` in `lua_Debug`.
    const source = this.#word(record + 16);
    return {
      source: this.#bytes.toString('latin1', source, this.#bytes.indexOf(0, source)),
      line: this.#word(record + 20),
    };
  }

  #cString(text: string): number {
    this.#bytes.write(`${text}\0`, this.#scratch, 'latin1');
    return this.#scratch;
  }

  #word(address: number): number {
    const word = this.#words[address >> 2];
    if (word === undefined) throw new RangeError('an address lies outside the memory');
    return word;
  }
}
