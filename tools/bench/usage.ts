/** `npm run bench -- usage`: the accuracy and cost of `keyval usage` on three nodes, compared with a backup. */
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { usageDocument } from '../../src/documents/usage-json.ts';
import type { Size } from '../../src/protocol/usage-tree.ts';
import { currentMachine, digits, machineText, medianOf, percent, rounded, tableText } from '../figures.ts';
import { integer, runTool } from '../options.ts';
import { loadBetween, probeArguments } from './loop-probe.ts';
import { secondsFor } from './sampling.ts';
import { KeyvalCluster, prepareRun } from './store/systems.ts';

const LAYOUTS = { spread: '(a)/', 'one partition': '{a}/' };
const HEADS = ['layout', 'keys', 'error', 'usage s', 'backup s', 'count ms', 'node CPU ms', 'step CPU ms', 'stall ms'];
const ROUNDS = 3;
/** The time after which the nodes' probes have written their samples. */
const PROBE_MS = 150;

/** Returns a row of the data set. Half of the keys have a folder each, and one key in 100,000 has a huge value. */
function rowAt(index: number): [folder: string, name: string, valueBytes: number] {
  const id = (Math.imul(index, 0x9e3779b1) >>> 0).toString(36);
  if (index % 100_000 === 0) return ['user:films:', id, 2_000_000];
  if (index % 2 === 0) return ['user:', `${id}:name`, 16];
  if (index % 20 === 1) return ['user:guest:', id, 16];
  return index % 4 === 1 ? ['shop/carts/', id, 100] : ['', id, 32];
}

/** Writes the rows `[from, to)` as NDJSON, and adds them to the sizes of their folders. */
function writeRows(file: string, root: string, from: number, to: number, sizes: Map<string, Size>): void {
  const lines: string[] = [];
  for (let index = from; index < to; index += 1) {
    const [folder, name, valueBytes] = rowAt(index);
    const key = root + folder + name;
    lines.push(`{"key":"${key}","value":"${'v'.repeat(valueBytes)}"}\n`);
    for (const [prefix, size] of sizes) {
      if (!key.startsWith(prefix)) continue;
      size.keys += 1;
      size.bytes += key.length + valueBytes;
    }
  }
  writeFileSync(file, lines.join(''));
}

async function* measureLayout(root: string, keys: number, folder: string, port: number): AsyncGenerator<string[]> {
  const probes = mkdtempSync(join(folder, 'probes-'));
  await using cluster = await KeyvalCluster.open({
    nodes: 3,
    store: 'none',
    folder,
    port,
    execArgv: probeArguments(probes),
  });
  await using client = await cluster.connect();
  const count = () => client.admin().usage(Buffer.alloc(0));
  const folders = ['', 'user:', 'user:films:', 'user:guest:', 'shop/', 'shop/carts/'];
  const sizes = new Map(folders.map((name) => [root + name, { keys: 0, bytes: 0 }]));
  const file = join(folder, 'rows.ndjson');
  let stored = 0;
  for (const size of [Math.ceil(keys / 10), keys]) {
    writeRows(file, root, stored, size, sizes);
    stored = size;
    await cluster.command('import', file);
    await delay(1000);
    const coldMs = Date.now();
    const { prefixes } = usageDocument(await count());
    const errors = [...sizes].flatMap(([prefix, real]) => {
      const found = prefixes.find((row) => row.prefix === prefix) ?? { keys: 0, bytes: 0 };
      return [found.keys / real.keys, found.bytes / real.bytes].map((ratio) => Math.abs(1 - ratio));
    });
    const usageSeconds = await secondsFor(() => cluster.command('usage'));
    await delay(PROBE_MS);
    const warmMs = Date.now();
    const seconds: number[] = [];
    while (seconds.length < ROUNDS) seconds.push(await secondsFor(count));
    await delay(PROBE_MS);
    const { cpuMs } = loadBetween(probes, warmMs, Date.now());
    const { stallCpuMs, stallMs } = loadBetween(probes, coldMs, Date.now());
    const backupSeconds = await secondsFor(() => cluster.command('backup', '--force', join(folder, 'backup.kvb')));
    const figures = [usageSeconds, backupSeconds, 1000 * medianOf(seconds), cpuMs / ROUNDS, stallCpuMs, stallMs];
    yield [rounded(size), percent(Math.max(...errors), 1), ...figures.map(digits)];
  }
}

await runTool(
  {
    name: 'bench -- usage',
    about:
      'Measures keyval usage. The times in seconds include the start of the program, and a stall includes other processes.',
    options: { keys: integer('the number of keys', 1_000_000), port: integer('the port of the nodes', 26_480) },
  },
  async ({ keys, port }) => {
    const folder = prepareRun(tmpdir());
    process.stdout.write(`${machineText(currentMachine())}\n`);
    const rows: string[][] = [];
    for (const [layout, root] of Object.entries(LAYOUTS))
      for await (const row of measureLayout(root, keys, folder, port)) rows.push([layout, ...row]);
    process.stdout.write(`${tableText(HEADS, rows)}\n`);
    return 0;
  },
);
