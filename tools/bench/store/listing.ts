/**
 * Measures how long it takes to list the few keys under one prefix, and how the cost of listing one page of keys
 * depends on the total number of keys.
 */

import { Prng } from '../../../src/base/prng.ts';
import { EtcdCluster } from '../../etcd.ts';
import { percentile } from '../../figures.ts';
import { measureLatencies, runLoops } from '../../load.ts';
import { threadsCpuMs } from '../../proc.ts';
import { alternateAfterWarmUp } from '../sampling.ts';
import type { Comparison, Settings } from './comparison.ts';
import { keyAt } from './data-set.ts';
import { type FilledCluster, fillEtcd, KeyvalCluster, openLargeAndSmall } from './systems.ts';

const PREFIX_KEYS = 10;
const PAGE_KEYS = 1000;

export async function comparePrefixListing({ data, folder, port, rounds, roundMs }: Settings): Promise<Comparison[]> {
  await using etcd = await EtcdCluster.start(folder);
  await fillEtcd(etcd, data);
  await using cluster = await KeyvalCluster.open({ nodes: 3, store: 'none', folder, port });
  await cluster.fill(data);
  await using client = await cluster.connect();
  const random = new Prng(2);
  const medianMs = (list: (prefix: string) => Promise<number>) => async (): Promise<number> => {
    const request = async (): Promise<void> => {
      const prefix = keyAt(random.below(Math.floor(data.size / PREFIX_KEYS)) * PREFIX_KEYS).slice(0, -1);
      expectCount(await list(prefix), PREFIX_KEYS);
    };
    return percentile(await measureLatencies({ loops: 1, durationMs: roundMs }, request), 50);
  };
  const results = await alternateAfterWarmUp(rounds, {
    range: medianMs((prefix) => countOf(client.range({ prefix }))),
    scan: medianMs((prefix) => countOf(client.scan({ prefix }))),
    etcd: medianMs(async (prefix) => Object.keys(await etcd.client.getAll().prefix(prefix).strings()).length),
  });
  return [
    ['list a prefix of 10 keys with range: p50, ms', results.range, 'etcd', results.etcd],
    ['list a prefix of 10 keys with scan: p50, ms', results.scan, 'etcd', results.etcd],
  ];
}

export async function comparePageCost(settings: Settings): Promise<Comparison[]> {
  await using stack = new AsyncDisposableStack();
  const [large, small] = await openLargeAndSmall(stack, settings);
  const pageKeys = Math.min(PAGE_KEYS, Math.floor(small.size / 2));
  const random = new Prng(3);
  const cpuMsPerPage = (filled: FilledCluster, readPage: PageReader) => async (): Promise<number> => {
    const pids = [process.pid, ...filled.cluster.pids];
    const before = threadsCpuMs(pids);
    const pages = await runLoops({ loops: 1, durationMs: settings.roundMs }, async () => {
      expectCount(await readPage(filled, keyAt(random.below(filled.size - pageKeys)), pageKeys), pageKeys);
    });
    return (threadsCpuMs(pids) - before) / pages;
  };
  const results = await alternateAfterWarmUp(settings.rounds, {
    range: cpuMsPerPage(large, rangePage),
    smallRange: cpuMsPerPage(small, rangePage),
    http: cpuMsPerPage(large, httpPage),
    smallHttp: cpuMsPerPage(small, httpPage),
  });
  const page = `a page of ${pageKeys.toLocaleString('en')} keys`;
  return [
    [`${page} with range: CPU ms`, results.range, 'a tenth of the keys', results.smallRange],
    [`${page} over HTTP: CPU ms`, results.http, 'a tenth of the keys', results.smallHttp],
  ];
}

/** Lists one page of at most `limit` keys, starting at the key `start`, and returns the number of keys in the page. */
type PageReader = (filled: FilledCluster, start: string, limit: number) => Promise<number>;

function rangePage({ client }: FilledCluster, from: string, limit: number): Promise<number> {
  return countOf(client.range({ from, limit }));
}

async function httpPage({ cluster }: FilledCluster, after: string, limit: number): Promise<number> {
  const response = await fetch(`http://${cluster.endpoints[0]}/kv?prefix=key&after=${after}&limit=${limit}`);
  if (!response.ok) throw new Error(`the HTTP listing failed with ${response.status}: ${await response.text()}`);
  return ((await response.json()) as unknown[]).length;
}

async function countOf(entries: AsyncIterable<unknown>): Promise<number> {
  let count = 0;
  for await (const _ of entries) count += 1;
  return count;
}

function expectCount(count: number, expected: number): void {
  if (count !== expected) throw new Error(`a listing returned ${count} keys, expected ${expected}`);
}
