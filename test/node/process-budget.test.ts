import test from 'ava';
import { Arena } from '../../src/base/arena.ts';
import { defaultMemoryLimit, processBytesFor } from '../../src/node/memory-limits.ts';
import { NodeMemory } from '../../src/node/node-memory.ts';
import { ProcessBudget } from '../../src/node/process-budget.ts';

const MIB = 1024 * 1024;

/** A node's memory accounting in a process whose size the test sets. All sizes are in MiB. */
class Process {
  readonly availableBytes: number;
  readonly memory: NodeMemory;
  readonly budget: ProcessBudget;
  collections = 0;
  garbage = 0;
  heap = 0;
  uncounted = 0;
  resident = 0;
  #nowMs = 0;

  constructor(limit: number, available = 65_536) {
    this.availableBytes = available * MIB;
    this.memory = new NodeMemory(new Arena(), limit * MIB);
    this.budget = new ProcessBudget(this, { monotonicMs: () => this.#nowMs }, this.memory);
    this.memory.budget = this.budget;
  }

  sample(): { residentBytes: number; bufferBytes: number } {
    const bufferBytes = this.memory.usedBytes + (this.garbage + this.uncounted) * MIB;
    return { residentBytes: this.resident * MIB, bufferBytes };
  }

  heapBytes(): number {
    return this.heap * MIB;
  }

  collect(): void {
    this.collections += 1;
    this.garbage = 0;
  }

  /** Lets the budget take a few samples at this resident size. */
  runAt(resident: number): void {
    this.resident = resident;
    for (let sample = 0; sample < 3; sample += 1) {
      this.#nowMs += 100;
      this.budget.check(this.#nowMs);
    }
  }
}

test("a node with the default memory limit fits into its container's memory", (t) => {
  for (const size of [272, 384, 512, 1024, 65_536]) t.is(processBytesFor(defaultMemoryLimit(size * MIB)), size * MIB);
});

test('garbage collection is forced only when the process is near its memory budget', (t) => {
  const process = new Process(256);
  process.garbage = 50;
  process.runAt(300);
  t.is(process.collections, 0);
  process.runAt(400);
  t.is(process.collections, 1);
  t.false(process.budget.isCrowded);
});

test('a node buffers less output for slow clients when other buffers in its process use much memory', (t) => {
  const process = new Process(256);
  process.runAt(300);
  t.is(process.memory.bufferBytesMax, Number.POSITIVE_INFINITY);
  process.runAt(400);
  t.is(process.memory.bufferBytesMax, 64 * MIB);
  process.uncounted = 70;
  process.runAt(400);
  t.deepEqual([process.memory.bufferBytesMax, process.collections], [16 * MIB, 1]);
  process.uncounted = 10;
  process.runAt(400);
  t.is(process.memory.bufferBytesMax, 64 * MIB);
});

test('while its process is low on memory, a node with eviction enabled lowers its memory limit for data by up to 75%', (t) => {
  const process = new Process(256);
  const { memory } = process;
  const withheld = [436, 468, 500, 600, 400].map((resident) => {
    for (let round = 0; round < 2; round += 1) {
      process.runAt(resident);
      memory.pinnedBytes = memory.withheldBytes;
    }
    return memory.withheldBytes / MIB;
  });
  t.deepEqual(withheld, [0, 96, 192, 192, 0]);
});

test('a process that is low on memory rejects writes but still allows replicas to be restored', (t) => {
  const process = new Process(256);
  const { memory } = process;
  memory.pinnedBytes = 0;
  process.runAt(500);
  t.false(memory.admit(100 * MIB));
  t.true(memory.admit(300 * MIB, memory.limits.recovery));
});

test('a node without evictable keys lowers its memory limit only when its container is almost out of memory', (t) => {
  const [plain, pinned, contained] = [new Process(256), new Process(256), new Process(256, 512)];
  pinned.memory.pinnedBytes = 200 * MIB;
  for (const process of [plain, pinned]) process.runAt(600);
  contained.runAt(470);
  t.deepEqual([plain.memory.withheldBytes, pinned.memory.withheldBytes, contained.memory.withheldBytes], [0, 0, 0]);
  contained.runAt(500);
  t.is(contained.memory.withheldBytes, 192 * MIB);
});

test('a node with a small memory limit (64 MiB) also lowers that limit when its process is low on memory', (t) => {
  const process = new Process(64);
  process.memory.pinnedBytes = 0;
  process.runAt(280);
  t.is(process.memory.withheldBytes, 0);
  process.runAt(308);
  t.true(process.memory.withheldBytes >= 32 * MIB);
});

test("while a node's process is low on memory, exports can use only a fixed memory reserve", (t) => {
  const process = new Process(256);
  const { memory, budget } = process;
  memory.pinnedBytes = 0;
  process.runAt(300);
  t.deepEqual([memory.hasMemoryForCopy(100 * MIB), budget.isUrgent], [true, false]);
  process.runAt(500);
  t.deepEqual([memory.hasMemoryForCopy(100 * MIB), budget.isUrgent], [false, true]);
  t.true(memory.hasMemoryForCopy(memory.limits.copyReserve));
});

test('near the process memory budget, large allocations trigger an immediate memory check', (t) => {
  const process = new Process(256);
  process.runAt(400);
  process.resident = 505;
  process.garbage = 50;
  process.memory.admit(3 * MIB);
  t.deepEqual([process.collections, process.budget.isExhausted], [0, false]);
  process.memory.reserveForCopy(2 * MIB);
  t.deepEqual([process.collections, process.budget.isExhausted], [1, true]);
});

test('growth of the JavaScript heap forces one collection near the memory budget, even if the heap stays large', (t) => {
  const process = new Process(256);
  process.heap = 50;
  process.runAt(400);
  process.runAt(400);
  t.is(process.collections, 1);
});

test('garbage is collected before a large value is allocated, but only if the process would come close to its size', (t) => {
  const process = new Process(128);
  process.resident = 270;
  process.garbage = 50;
  process.budget.onAllocated(20 * MIB);
  t.is(process.garbage, 50);
  process.budget.onAllocated(60 * MIB);
  t.is(process.garbage, 0);
});
