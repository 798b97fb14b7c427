/** Measures how long it takes to list a short prefix, and how the cost of a page depends on the number of keys. */

import { Prng } from '../../../src/base/prng.ts';
import type { Client } from '../../../src/client.ts';
import { EtcdCluster } from '../../etcd.ts';
import { percentile } from '../../figures.ts';
import { measureLatencies, runLoops } from '../../load.ts';
import { alternateAfterWarmUp, type Comparison, type Settings } from './comparison.ts';
import { threadsCpuMs } from './cpu-time.ts';
import { DataSet, keyAt } from './data-set.ts';
import { fillEtcd, KeyvalCluster } from './systems.ts';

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
  return (['range', 'scan'] as const).map((method) => ({
    measure: `list a prefix of 10 keys with ${method}: p50, ms`,
    keyval: results[method],
    reference: 'etcd',
    referenceFigures: results.etcd,
  }));
}

export async function comparePageCost({ data, folder, port, rounds, roundMs }: Settings): Promise<Comparison[]> {
  const smallData = new DataSet(Math.floor(data.size / 10), folder);
  const pageKeys = Math.min(PAGE_KEYS, Math.floor(smallData.size / 2));
  await using large = await KeyvalCluster.open({ nodes: 3, store: 'none', folder, port });
  await using small = await KeyvalCluster.open({ nodes: 3, store: 'none', folder, port });
  await large.fill(data);
  await small.fill(smallData);
  await using largeClient = await large.connect();
  await using smallClient = await small.connect();
  const random = new Prng(3);
  const cpuMsPerPage = (cluster: KeyvalCluster, keys: number, page: PageReader) => async (): Promise<number> => {
    const pids = [process.pid, ...cluster.pids];
    const before = threadsCpuMs(pids);
    const request = async (): Promise<void> => expectCount(await page(keyAt(random.below(keys - pageKeys))), pageKeys);
    const pages = await runLoops({ loops: 1, durationMs: roundMs }, request);
    return (threadsCpuMs(pids) - before) / pages;
  };
  const results = await alternateAfterWarmUp(rounds, {
    range: cpuMsPerPage(large, data.size, rangePages(largeClient, pageKeys)),
    smallRange: cpuMsPerPage(small, smallData.size, rangePages(smallClient, pageKeys)),
    http: cpuMsPerPage(large, data.size, httpPages(large, pageKeys)),
    smallHttp: cpuMsPerPage(small, smallData.size, httpPages(small, pageKeys)),
  });
  const page = `a page of ${pageKeys.toLocaleString('en')} keys`;
  const reference = 'a tenth of the keys';
  return [
    { measure: `${page} with range: CPU ms`, keyval: results.range, reference, referenceFigures: results.smallRange },
    { measure: `${page} over HTTP: CPU ms`, keyval: results.http, reference, referenceFigures: results.smallHttp },
  ];
}

/** Reads the page that starts at a key, and returns the number of keys in it. */
type PageReader = (start: string) => Promise<number>;

function rangePages(client: Client, limit: number): PageReader {
  return (from) => countOf(client.range({ from, limit }));
}

function httpPages(cluster: KeyvalCluster, limit: number): PageReader {
  return async (after) => {
    const response = await fetch(`http://${cluster.endpoints[0]}/kv?prefix=key&after=${after}&limit=${limit}`);
    if (!response.ok) throw new Error(`the HTTP listing failed with ${response.status}: ${await response.text()}`);
    return ((await response.json()) as unknown[]).length;
  };
}

async function countOf(entries: AsyncIterable<unknown>): Promise<number> {
  let count = 0;
  for await (const _ of entries) count += 1;
  return count;
}

function expectCount(count: number, expected: number): void {
  if (count !== expected) throw new Error(`a listing returned ${count} keys, expected ${expected}`);
}
