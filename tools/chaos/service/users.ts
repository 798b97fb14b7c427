/**
 * Simulates the users of the example service during one fault. They use every feature of every service instance at a
 * fixed rate, whether or not their earlier requests have completed, and record what they see.
 */
import { Agent, type IncomingHttpHeaders, type RequestOptions, request } from 'node:http';
import { setTimeout as delay } from 'node:timers/promises';
import type { Copy } from './copy.ts';
import type { Claim, Feature, Probe, Visit } from './observations.ts';
import type { Site } from './site.ts';

const REQUEST_MS_MAX = 60_000;
/** An idle connection is closed after this time, which is shorter than the keep-alive timeout of the service. */
const IDLE_MS = 3000;
/** The simulated users read timestamps that are updated regularly. A timestamp older than this counts as stale data. */
export const FRESH_MS = 2500;

interface Reply {
  readonly status: number | undefined;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
}

const agent = new Agent({ keepAlive: true, timeout: IDLE_MS });

/** Sends an HTTP request. The CPU time and the garbage collections of `fetch` would be measured as slow pages. */
function send(url: string, options: RequestOptions): Promise<Reply> {
  const { promise, resolve, reject } = Promise.withResolvers<Reply>();
  const sent = request(url, { ...options, agent }, (response) => {
    const chunks: string[] = [];
    response.setEncoding('utf8').on('error', reject);
    response.on('data', (chunk: string) => chunks.push(chunk));
    response.on('end', () =>
      resolve({ status: response.statusCode, headers: response.headers, text: chunks.join('') }),
    );
  });
  sent.on('error', reject).end();
  const timer = setTimeout(() => sent.destroy(new Error(`no response within ${REQUEST_MS_MAX} ms`)), REQUEST_MS_MAX);
  return promise.finally(() => clearTimeout(timer));
}

export class Users {
  readonly visits: Visit[] = [];
  readonly probes: Probe[] = [];
  readonly claims: Claim[] = [];
  readonly ownerships: Claim[] = [];
  readonly #site: Site;
  readonly #pending: Set<Promise<unknown>> = new Set();
  readonly #timer: NodeJS.Timeout;
  /**
   * The simulated users read regularly updated timestamps to detect stale data. This holds the newest timestamp seen so
   * far, for each feature of each service instance.
   */
  readonly #newest: Map<string, number> = new Map();
  #lastId = 0;

  /** Starts to use each feature of each service instance once every `intervalMs`. */
  constructor(site: Site, intervalMs: number) {
    this.#site = site;
    this.#timer = setInterval(() => this.#onTick(intervalMs), intervalMs);
  }

  /** Stops sending requests, and resolves when those in flight have ended. */
  async finish(): Promise<void> {
    clearInterval(this.#timer);
    await Promise.all(this.#pending);
  }

  #onTick(intervalMs: number): void {
    const { copies } = this.#site;
    const work = Promise.all([
      this.#site.setBanners(`${Date.now()}`),
      this.#lookAtTabs(),
      // The requests to the service instances are staggered, so that they do not all arrive at the same moment.
      ...copies.map((copy, index) => delay((index * intervalMs) / copies.length).then(() => this.#use(copy))),
    ]);
    this.#pending.add(work);
    void work.then(() => this.#pending.delete(work));
  }

  async #lookAtTabs(): Promise<void> {
    const sentMs = performance.now();
    const banners = await this.#site.readTabs();
    for (const copy of this.#site.copies) {
      this.#record(copy, sentMs, this.#freshness(copy, 'EventSource', Number(banners[copy.options.name])));
    }
  }

  async #use(copy: Copy): Promise<void> {
    if (!copy.isListening) return;
    this.#lastId += 1;
    const id = `${Date.now()}-${this.#lastId}`;
    const sentMs = performance.now();
    const attempts = [
      this.#request(copy, 'GET', '/').then(() => ({})),
      this.#request(copy, 'POST', '/reports').then((reply) => ({ semaphore: reply !== null })),
      this.#request(copy, 'POST', `/orders/${id}`).then((reply) => ({ transaction: reply?.text === '{"sold":1}' })),
      this.#fillCart(copy, id),
      this.#viewProduct(copy, id),
      this.#viewPrice(copy, id),
      this.#viewStatus(copy, sentMs),
    ];
    await Promise.all(attempts.map(async (attempt) => this.#record(copy, sentMs, await attempt)));
  }

  async #fillCart(copy: Copy, id: string): Promise<Results> {
    const cookie = (await this.#request(copy, 'POST', `/cart/${id}`))?.headers['set-cookie']?.[0]?.split(';')[0];
    const cart = cookie === undefined ? null : await this.#request(copy, 'GET', '/cart', { cookie });
    return { sessions: cart?.text === JSON.stringify([id]) };
  }

  /**
   * Requests the page of a product that is not cached yet, and then requests it again. The second response must come
   * from the cache and have a rate limit header.
   */
  async #viewProduct(copy: Copy, id: string): Promise<Results> {
    const first = await this.#request(copy, 'GET', `/products/${id}`);
    // Let the clock advance, so that a cache miss would give the second response a different `loadedAt` timestamp.
    await delay(2);
    const second = await this.#request(copy, 'GET', `/products/${id}`);
    if (first === null || second === null) return { cache: false, 'rate limit': false, settings: false };
    const [before, after] = [JSON.parse(first.text), JSON.parse(second.text)];
    return {
      cache: before.product.loadedAt === after.product.loadedAt,
      'rate limit': 'x-ratelimit-remaining' in second.headers,
      ...this.#freshness(copy, 'settings', Number(after.banner)),
    };
  }

  /** Requests a new price twice. The second response must have the timestamp of the first. */
  async #viewPrice(copy: Copy, id: string): Promise<Results> {
    const first = await this.#request(copy, 'GET', `/prices/${id}`);
    await delay(2);
    const second = await this.#request(copy, 'GET', `/prices/${id}`);
    return { cached: first !== null && first.text === second?.text };
  }

  async #viewStatus(copy: Copy, sentMs: number): Promise<Results> {
    const {
      instance,
      term,
      warehouses = [],
      lastOrder,
    } = JSON.parse((await this.#request(copy, 'GET', '/status'))?.text ?? '{}');
    const { name, shop } = copy.options;
    if (term !== undefined) {
      this.claims.push({ copy: name, election: shop, token: BigInt(term), sentMs, doneMs: performance.now() });
    }
    for (const { name: warehouse, token } of warehouses) {
      const election = `${shop}/${warehouse}`;
      this.ownerships.push({ copy: name, election, token: BigInt(token), sentMs, doneMs: performance.now() });
    }
    this.#record(copy, sentMs, this.#freshness(copy, 'subscription', Number.parseInt(lastOrder, 10)));
    const reply = await this.#request(copy, 'GET', '/cluster');
    const { instances = [], sweptAt, ratesAt, countedAt = [null] } = JSON.parse(reply?.text ?? '{}');
    return {
      registration: instances.includes(instance),
      ...this.#freshness(copy, 'leader', Date.parse(sweptAt)),
      ...this.#freshness(copy, 'schedule', Date.parse(ratesAt)),
      ...this.#freshness(copy, 'distribute', Math.min(...countedAt.map(Date.parse))),
    };
  }

  /** Returns the response, or null if the request failed or the service instance is no longer listening. */
  async #request(copy: Copy, method: string, path: string, headers = {}): Promise<Reply | null> {
    if (!copy.isListening) return null;
    const visit = { copy: copy.options.name, page: `/${path.split('/')[1]}`, sentMs: performance.now() };
    try {
      const reply = await send(copy.url + path, { method, headers });
      const failure = reply.status === 200 ? null : `${reply.status} ${reply.text.slice(0, 100)}`;
      this.visits.push({ ...visit, doneMs: performance.now(), failure });
      return failure === null ? reply : null;
    } catch (error) {
      this.visits.push({ ...visit, doneMs: performance.now(), failure: String(error) });
      return null;
    }
  }

  /**
   * Checks that the data which a feature of the service returns is recent, judging by the timestamp in that data. It
   * uses the newest timestamp seen so far, because writes can arrive out of order.
   */
  #freshness(copy: Copy, feature: Feature, timestamp: number): Results {
    if (Number.isNaN(timestamp)) return { [feature]: false };
    const key = `${copy.options.name} ${feature}`;
    const newest = Math.max(timestamp, this.#newest.get(key) ?? 0);
    this.#newest.set(key, newest);
    return { [feature]: Date.now() - newest < FRESH_MS };
  }

  #record(copy: Copy, sentMs: number, results: Results): void {
    for (const [feature, works] of Object.entries(results) as [Feature, boolean][]) {
      this.probes.push({ copy: copy.options.name, feature, works, sentMs, doneMs: performance.now() });
    }
  }
}

/** Whether each of the probed features worked. */
type Results = Partial<Record<Feature, boolean>>;
