/**
 * Runs everything that the service scenario needs: PostgreSQL, three nodes, nginx, two pairs of instances of the
 * example service, and a browser. Each pair has its own keys. All traffic to a node or to nginx passes through a relay,
 * a TCP proxy that adds the round-trip time and can inject faults.
 *
 *     direct-1, direct-2 ─────────────────────────────► relays ──► nodes ──► PostgreSQL
 *     nginx-1, nginx-2 ──► relay ──► nginx (WebSocket) ──┘
 */

import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { startNginx } from '../../../test/helpers/nginx.ts';
import { Child } from '../../child.ts';
import { buildEntry, root } from '../../cluster/checkout.ts';
import { ProcessCluster } from '../../cluster/cluster.ts';
import type { ClusterNode } from '../../cluster/cluster-node.ts';
import { PostgresServer } from '../../postgres.ts';
import { startThread, type Thread } from '../../thread.ts';
import { extract, library, NEWEST_RELEASE, released as provideRelease } from '../../upgrade/versions.ts';
import { BALANCER_HOST, hostsOf } from '../hosts.ts';
import type { RelayNetwork } from '../relay.ts';
import type { Course } from '../scene.ts';
import type { AgedRun } from './aged.ts';
import type { BrowserQuestion } from './browser.ts';
import { Copy, isServed } from './copy.ts';
import type { Deployment } from './observations.ts';
import { NODES } from './plan.ts';

/** The address of nginx and of the browser. */
export const LOCAL_HOST = '127.0.0.1';
const SHOPS = ['direct', 'nginx'] as const;
const OPERATOR_REQUEST_MS_MAX = 2000;
const SERVES_POLL_MS = 100;
const RELEASE_PARTS = ['package.json', 'tsconfig.json', 'src', 'tools', 'examples'];

/**
 * Extracts and builds the last release, and returns its folder, which `started` deletes. The release's example imports
 * the package by its name, which resolves to that build.
 */
async function buildLastRelease(started: AsyncDisposableStack): Promise<string> {
  const release = started.use(await extract(NEWEST_RELEASE, tmpdir(), RELEASE_PARTS));
  await buildEntry(release.root);
  return release.root;
}

export class Site implements AsyncDisposable {
  readonly postgres: PostgresServer;
  readonly cluster: ProcessCluster;
  readonly relays: Thread<RelayNetwork>['calls'];
  readonly copies: readonly Copy[];
  /** The library of the last release. It is loaded in advance, because that would delay the users' requests. */
  readonly released: Awaited<ReturnType<typeof library>>;
  readonly deployments: Deployment[] = [];
  readonly #browser: Child;
  readonly #started: AsyncDisposableStack;
  #tabs: Promise<Record<string, string>> | null = null;
  #turn = 0;

  /** Starts all servers, and resolves when the browser has loaded each service instance's page. Throws on failure. */
  static async start({ options, folder }: Course, aged: AgedRun | null): Promise<Site> {
    const { port, storeMode, roundTrip, releasedClient } = options;
    const entry = await buildEntry();
    await using started = new AsyncDisposableStack();
    const released = await library(started.use(await provideRelease()));
    const checkout = releasedClient ? await buildLastRelease(started) : root;
    const hosts = hostsOf(NODES, 2 * SHOPS.length, port);
    const upstreams = hosts.nodes.map(({ address }) => address);
    const postgres = started.use(await PostgresServer.create({ syncs: false }));
    const nginx = await startNginx({ teardown: (stop) => started.defer(stop) }, { upstreams });
    const proxy = `${BALANCER_HOST}:${port}`;
    const addresses = [
      ...hosts.nodes.map(({ address, listen }) => ({ listen: address, target: listen })),
      { listen: proxy, target: nginx.address },
    ];
    const relayThread = new URL('../relay-thread.ts', import.meta.url);
    const relays = started.use(
      await startThread<RelayNetwork>(relayThread, { addresses, tampers: false, roundTripMs: roundTrip }),
    ).calls;
    const cluster = started.use(
      await ProcessCluster.start({
        addresses: hosts.nodes,
        folder: join(folder, 'nodes'),
        args: ['--log-level', 'info', '--store', postgres.url(), '--store-mode', storeMode],
        hasState: true,
        watchesMemory: true,
        entry,
        execArgv: aged?.execArgv('node') ?? [],
      }),
    );
    const copies = hosts.clients.map((host, index) => {
      const shop = SHOPS[index >> 1] as string;
      const route =
        shop === 'nginx'
          ? { endpoints: `ws://${proxy}`, eventsOrigin: `http://${proxy}` }
          : { endpoints: upstreams.join(), eventsOrigin: `http://${upstreams[index]}` };
      const execArgv = aged?.execArgv('service') ?? [];
      return started.use(
        new Copy({ name: `${shop}-${(index % 2) + 1}`, shop, host, port, folder, checkout, execArgv, ...route }),
      );
    });
    await Promise.all(copies.map((copy) => copy.start()));
    const execArgv = ['--experimental-eventsource', '--no-warnings'];
    const browser = started.use(new Child(new URL('browser.ts', import.meta.url), { execArgv }));
    for (const { url, options, isListening } of copies) {
      if (!isListening) throw new Error(`${options.name} did not start; see its log in ${folder}`);
      await browser.ask({ tab: options.name, html: await (await fetch(url)).text() } satisfies BrowserQuestion);
    }
    return new Site({ postgres, cluster, relays, copies, released }, browser, started.move());
  }

  private constructor(
    parts: Pick<Site, 'postgres' | 'cluster' | 'relays' | 'copies' | 'released'>,
    browser: Child,
    started: AsyncDisposableStack,
  ) {
    this.postgres = parts.postgres;
    this.cluster = parts.cluster;
    this.relays = parts.relays;
    this.copies = parts.copies;
    this.released = parts.released;
    this.#browser = browser;
    this.#started = started;
  }

  /** Returns the banner text that the simulated browser currently shows on the web page of each service instance. */
  readTabs(): Promise<Record<string, string>> {
    this.#tabs ??= this.#browser.ask<Record<string, string>>(null).finally(() => {
      this.#tabs = null;
    });
    return this.#tabs;
  }

  /**
   * Sets the banner text that the service instances show on their web pages. Does nothing while the cluster is down.
   */
  async setBanners(text: string): Promise<void> {
    await Promise.all(SHOPS.map((shop) => this.#operate('PUT', `/kv/{${shop}}/settings/banner`, text)));
  }

  /** Resolves to true as soon as the cluster serves a write and a listing of all partitions, or to false after `waitMs`. */
  async untilServing(waitMs: number): Promise<boolean> {
    const served = Promise.withResolvers<true>();
    for (const untilMs = performance.now() + waitMs; performance.now() < untilMs;) {
      void Promise.all([this.#operate('PUT', '/kv/probe/key', 'value'), this.#operate('GET', '/kv/probe/')]).then(
        (results) => results.every(Boolean) && served.resolve(true),
      );
      if (await Promise.race([served.promise, delay(SERVES_POLL_MS, false)])) return true;
    }
    return false;
  }

  /** Sends an HTTP request directly to the next running node, bypassing its proxy. Returns whether it succeeded. */
  async #operate(method: string, path: string, body: string | null = null): Promise<boolean> {
    const { up } = this.cluster;
    if (up.length === 0) return false;
    this.#turn += 1;
    const { listen } = up[this.#turn % up.length] as ClusterNode;
    return isServed(`http://${listen}${path}`, OPERATOR_REQUEST_MS_MAX, { method, body });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#started.disposeAsync();
  }
}
