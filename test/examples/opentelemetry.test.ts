import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { SpanStatusCode } from '@opentelemetry/api';
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from '@opentelemetry/sdk-trace-node';
import test from 'ava';
import { traceKeyval } from '../../examples/opentelemetry.ts';
import { until } from '../../tools/until.ts';
import { connect } from '../helpers/connect.ts';
import { FileNode } from '../helpers/node.ts';

const server = new FileNode();
const exporter = new InMemorySpanExporter();
const provider = new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] });
const tracer = provider.getTracer('test');
provider.register({ contextManager: traceKeyval(tracer) });
test.after.always(() => provider.shutdown());

async function client() {
  const kv = await connect((await server.node()).address, {
    connectTimeoutMs: 60_000,
    timeoutMs: 60_000,
    leaseMs: 60_000,
  });
  await provider.forceFlush();
  exporter.reset();
  return kv;
}

/** Returns the path from the root of each finished span, sorted. */
async function paths(): Promise<string[]> {
  await provider.forceFlush();
  const spans = new Map(exporter.getFinishedSpans().map((span) => [span.spanContext().spanId, span]));
  const pathOf = (id?: string): string =>
    id === undefined ? '' : `${pathOf(spans.get(id)?.parentSpanContext?.spanId)}/${spans.get(id)?.name}`;
  return [...spans.keys()].map(pathOf).sort();
}

async function failures(): Promise<string[]> {
  await provider.forceFlush();
  const failed = exporter.getFinishedSpans().filter(({ status }) => status.code === SpanStatusCode.ERROR);
  return failed.map(({ name, attributes }) => `${name} ${attributes['error.type']}`);
}

test.serial(
  "callers that contend for a lock each get their own trace, with the callback's work as children",
  async (t) => {
    await using kv = await client();
    const handle = (name: string): Promise<void> =>
      tracer.startActiveSpan(name, async (span) => {
        await kv.lock('cart', async (lock) => {
          await lock.put(name);
          await kv.lock('cart', { within: lock }, () => tracer.startSpan('sql').end());
        });
        await kv.get('cart');
        span.end();
      });
    await Promise.all(['a', 'b', 'c'].map(handle));
    const expected = ['', '/get', '/lock', '/lock/lock', '/lock/lock.put', '/lock/lock/sql'];
    t.deepEqual(
      await paths(),
      ['/a', '/b', '/c'].flatMap((root) => expected.map((path) => root + path)),
    );
  },
);

test.serial('a rejected call has the status ERROR, but a busy tryLock and a failed cas do not', async (t) => {
  await using kv = await client();
  await kv.lock('busy');
  t.is(await kv.tryLock('busy'), null);
  await kv.cas('busy', 7n, 'v');
  await t.throwsAsync(kv.put('busy', 'v', { ifRevision: 7n }));
  t.deepEqual(await paths(), ['/cas', '/lock', '/put', '/tryLock']);
  t.deepEqual(await failures(), ['put KV_CONFLICT']);
});

test.serial("a leader's term is a trace of its own, with a link to the call", async (t) => {
  await using kv = await client();
  await kv.lead('indexer', { value: 'a' }, (leadership) => leadership.update('b'));
  t.deepEqual(await paths(), ['/lead', '/lead.run', '/lead.run/leadership.update']);
  const [, run, lead] = exporter.getFinishedSpans();
  t.deepEqual(run?.links[0]?.context, lead?.spanContext());
});

for (const code of ['KV_CLOSED', 'KV_ABORTED'])
  test.serial(`long-lived calls that end with ${code} reject, but their spans are not errors`, async (t) => {
    await using kv = await client();
    const stop = new AbortController();
    const { signal } = stop;
    let running = 0;
    const work = (term: { signal: AbortSignal }): Promise<void> => {
      running += 1;
      return sleep(3_600_000, undefined, { signal: term.signal });
    };
    const calls = [
      kv.lead(`${code}/lead`, { value: 'a', signal }, work),
      kv.schedule(`${code}/schedule`, { everyMs: 1000, signal }, work),
      kv.distribute(`${code}/distribute`, [1], { signal }, (_item, ownership) => work(ownership)),
      Array.fromAsync(kv.watch({ key: code, signal })),
      Array.fromAsync(kv.leaders(code, { signal })),
    ].map((call) => t.throwsAsync(call, { code }));
    await until(() => running >= 3);
    if (code === 'KV_CLOSED') await kv.close();
    else stop.abort();
    await Promise.all(calls);
    t.is((await paths()).filter((path) => path !== '/close').length, 8);
    t.deepEqual(await failures(), []);
  });

test.serial('a scheduled run that returns because of maxHoldMs has the status ERROR', async (t) => {
  await using kv = await client();
  const stop = new AbortController();
  const options = { everyMs: 1000, maxHoldMs: 500, signal: stop.signal, onError: () => {} };
  const call = kv.schedule('slow', options, async ({ signal }) => {
    await once(signal, 'abort');
    stop.abort();
  });
  await t.throwsAsync(call, { code: 'KV_ABORTED' });
  t.deepEqual(await failures(), ['schedule.run KV_LOCK_LOST']);
});

test.serial("a callback's own AbortError is an error, whose type is its name and not its numeric code", async (t) => {
  await using kv = await client();
  await kv.lead('failing', { value: 'a' }, () => AbortSignal.abort().throwIfAborted()).catch(() => {});
  t.deepEqual(await failures(), ['lead.run AbortError', 'lead AbortError']);
});
