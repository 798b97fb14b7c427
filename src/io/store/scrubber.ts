/**
 * Overwrites the unused bytes of a SQLite database with zeros, in place and in short steps (S41). These are its free
 * pages, the gaps in its B-tree pages, and the ends of its overflow chains. The offsets are those of SQLite's file
 * format. No byte that SQLite reads is changed, so a crash or a torn write loses nothing.
 *
 * SQLite moves pages between the steps, together with their unused bytes. Each step therefore first repeats the pages
 * that have been written since the previous one. Free pages come last, because a page can be freed without a write.
 */
import { closeSync, fdatasyncSync, openSync, readSync, writeSync } from 'node:fs';
import { StoreError } from '../../durable/store-port.ts';

const Header = { pageSize: 16, reserved: 20, pages: 28, trunk: 32, freePages: 36, autoVacuum: 52, bytes: 100 } as const;
const TreePage = { firstFreeBlock: 1, cells: 3, contentStart: 5, fragmentedBytes: 7 } as const;
const PageType = { indexInterior: 2, tableInterior: 5, indexLeaf: 10, tableLeaf: 13 } as const;
const PAGE_TYPES: ReadonlySet<unknown> = new Set(Object.values(PageType));
const Wal = { pageSize: 8, headerBytes: 32, frameHeaderBytes: 24 } as const;
const LINK_BYTES = 4;
/** An overflow page starts with a page number. Below this one, its first byte cannot be mistaken for a page type. */
const PAGES_MAX: number = 2 ** 25;
/** The number of overwritten pages after which a step ends, so that its sync does not delay the journal. */
const WRITES_PER_STEP = 512;

export class Scrubber {
  readonly #path: string;
  readonly #descriptor: number;
  readonly #changed: Set<number> = new Set();
  #phase: 'used' | 'free' = 'used';
  #nextPage = 1;
  #pageBytes = 0;
  #writes = 0;
  /** Indexed by page number: 0 for a used page, and otherwise 1 plus the number of bytes that the free list needs. */
  #free: Uint32Array = new Uint32Array(0);

  constructor(path: string) {
    this.#path = path;
    this.#descriptor = openSync(path, 'r+');
  }

  /** Call it only after the connection is closed, because closing any descriptor releases SQLite's locks on the file. */
  close(): void {
    closeSync(this.#descriptor);
  }

  /** Records the pages in the WAL. It must be called after every complete checkpoint, before the next write. */
  noteChanges(frames: number): void {
    if (frames === 0) return;
    const wal = openSync(`${this.#path}-wal`, 'r');
    try {
      const frameBytes = Wal.frameHeaderBytes + read(wal, Wal.pageSize, 4).readUInt32BE();
      for (let frame = 0; frame < frames; frame += 1)
        this.#changed.add(read(wal, Wal.headerBytes + frame * frameBytes, 4).readUInt32BE());
    } finally {
      closeSync(wal);
    }
  }

  /**
   * Continues until the time `untilMs`, and returns true once the file is clean. The WAL must be empty, and the caller
   * must hold the write lock.
   * @throws StoreError if the file is damaged, or has a layout that keyval does not create.
   */
  step(untilMs: number): boolean {
    this.#readFreeList();
    const end = this.#free.length;
    this.#writes = 0;
    for (const page of this.#changed) if (page < end) this.#scrub(page);
    this.#changed.clear();
    const writesMax = this.#writes + WRITES_PER_STEP;
    for (let hasTime = true; this.#nextPage < end && hasTime; this.#nextPage += 1) {
      if ((this.#free[this.#nextPage] === 0) !== (this.#phase === 'used')) continue;
      this.#scrub(this.#nextPage);
      hasTime = this.#writes < writesMax && performance.now() < untilMs;
    }
    // A process that was killed may have left zeros that are not on the disk yet.
    if (this.#writes > 0 || this.#nextPage >= end) fdatasyncSync(this.#descriptor);
    if (this.#nextPage < end) return false;
    if (this.#phase === 'free') return true;
    [this.#phase, this.#nextPage] = ['free', 1];
    return false;
  }

  #readFreeList(): void {
    const header = read(this.#descriptor, 0, Header.bytes);
    const pages = header.readUInt32BE(Header.pages);
    if (pages >= PAGES_MAX || header[Header.reserved] !== 0 || header.readUInt32BE(Header.autoVacuum) !== 0)
      throw new StoreError(
        'transient',
        'a file with auto_vacuum, reserved bytes or over 2^25 pages cannot be erased; replace the node with a new one',
      );
    const size = header.readUInt16BE(Header.pageSize);
    this.#pageBytes = size === 1 ? 2 ** 16 : size;
    this.#free = new Uint32Array(pages + 1);
    let count = 0;
    const add = (page: number, usedBytes: number): void => {
      check(page > 1 && this.#free[page] === 0, page);
      this.#free[page] = 1 + usedBytes;
      count += 1;
    };
    for (let trunk = header.readUInt32BE(Header.trunk); trunk !== 0;) {
      const bytes = this.#read(trunk);
      const usedBytes = (2 + bytes.readUInt32BE(LINK_BYTES)) * LINK_BYTES;
      add(trunk, usedBytes);
      for (let at = 2 * LINK_BYTES; at < usedBytes; at += LINK_BYTES) add(bytes.readUInt32BE(at), 0);
      trunk = bytes.readUInt32BE();
    }
    check(count === header.readUInt32BE(Header.freePages), 1);
  }

  /** An overflow page is skipped, because only the cell that owns it has its length. */
  #scrub(page: number): void {
    const bytes = this.#read(page);
    const free = this.#free[page] as number;
    const start = page === 1 ? Header.bytes : 0;
    if (free > 0) this.#update(page, bytes, Buffer.from(bytes).fill(0, free - 1));
    else if (PAGE_TYPES.has(bytes[start])) this.#scrubTreePage(page, bytes, start);
  }

  /** Rebuilds a B-tree page from its used parts. It writes nothing unless it can account for every byte. */
  #scrubTreePage(page: number, bytes: Buffer, start: number): void {
    const type = bytes[start] as number;
    const pointers = start + (type < PageType.indexLeaf ? 12 : 8);
    const pointersEnd = pointers + 2 * bytes.readUInt16BE(start + TreePage.cells);
    const clean = Buffer.allocUnsafe(bytes.length).fill(0);
    const overflows: Overflow[] = [];
    bytes.copy(clean, 0, 0, pointersEnd);
    let total = bytes.readUInt16BE(start + TreePage.contentStart) || 2 ** 16;
    for (let pointer = pointers; pointer < pointersEnd; pointer += 2) {
      const at = bytes.readUInt16BE(pointer);
      total += bytes.copy(clean, at, at, cellEnd(bytes, at, type, overflows));
    }
    for (let at = bytes.readUInt16BE(start + TreePage.firstFreeBlock); at !== 0;) {
      bytes.copy(clean, at, at, at + 4);
      total += bytes.readUInt16BE(at + 2);
      const next = bytes.readUInt16BE(at);
      check(next === 0 || next > at, page);
      at = next;
    }
    check(total + (bytes[start + TreePage.fragmentedBytes] as number) === bytes.length, page);
    for (const overflow of overflows) this.#scrubOverflow(overflow);
    this.#update(page, bytes, clean);
  }

  #scrubOverflow({ page, length }: Overflow): void {
    const capacity = this.#pageBytes - LINK_BYTES;
    if (length % capacity === 0) return;
    for (; length > capacity; length -= capacity) page = this.#read(page, LINK_BYTES).readUInt32BE();
    const bytes = this.#read(page);
    check(bytes.readUInt32BE() === 0, page);
    this.#update(page, bytes, Buffer.from(bytes).fill(0, LINK_BYTES + length));
  }

  #read(page: number, length: number = this.#pageBytes): Buffer {
    check(page > 0 && page < this.#free.length, page);
    return read(this.#descriptor, (page - 1) * this.#pageBytes, length);
  }

  #update(page: number, bytes: Buffer, clean: Buffer): void {
    if (clean.equals(bytes)) return;
    if (writeSync(this.#descriptor, clean, 0, clean.length, (page - 1) * clean.length) < clean.length)
      throw new StoreError('transient', `page ${page} was written incompletely; free some space on its disk`);
    this.#writes += 1;
  }
}

/** The part of a cell's payload that is stored in a chain of overflow pages, which starts at `page`. */
interface Overflow {
  readonly page: number;
  readonly length: number;
}

/** Returns the end of the cell at `start`, and adds its overflow chain to `overflows` if it has one. */
function cellEnd(bytes: Buffer, start: number, type: number, overflows: Overflow[]): number {
  let at = type < PageType.indexLeaf ? start + LINK_BYTES : start;
  const readVarint = (): number => {
    let value = 0;
    for (let count = 1; ; count += 1) {
      const byte = bytes.readUInt8(at++);
      value = value * 128 + (byte & 127);
      // Only a row ID can have nine bytes, and its value is not needed.
      if (byte < 128 || count === 9) return value;
    }
  };
  const payload = type === PageType.tableInterior ? 0 : readVarint();
  if (type === PageType.tableInterior || type === PageType.tableLeaf) readVarint();
  const share = (of255: number): number => Math.floor(((bytes.length - 12) * of255) / 255) - 23;
  const localMax = type === PageType.tableLeaf ? bytes.length - 35 : share(64);
  if (payload <= localMax) return Math.max(start + 4, at + payload);
  const remainder = share(32) + ((payload - share(32)) % (bytes.length - LINK_BYTES));
  const local = remainder <= localMax ? remainder : share(32);
  overflows.push({ page: bytes.readUInt32BE(at + local), length: payload - local });
  return at + local + LINK_BYTES;
}

function read(descriptor: number, position: number, length: number): Buffer {
  const bytes = Buffer.allocUnsafe(length);
  return bytes.fill(0, readSync(descriptor, bytes, 0, length, position));
}

function check(isValid: boolean, page: number): void {
  if (!isValid) throw new StoreError('damaged', `the file is damaged at page ${page}`);
}
