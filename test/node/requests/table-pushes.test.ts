/** Which clients a node pushes its routing table to, when, and in which order. The clock is manual. */
import test from 'ava';
import { Connection, type FrameHandler } from '../../../src/node/connection/connection.ts';
import { replyFail, replyMoved } from '../../../src/node/connection/reply.ts';
import { ACTIVE_MS, PAUSE_MS, TABLES_AT_A_TIME, TablePushes } from '../../../src/node/requests/table-pushes.ts';
import { decodeTable, type RoutingTable } from '../../../src/protocol/hello-codec.ts';
import { decodeChunks } from '../../helpers/decode.ts';
import { FakeChannel } from '../../helpers/fake-channel.ts';
import { ManualTurn } from '../../helpers/manual-turn.ts';
import { contextOf } from '../support/context.ts';

const handler: FrameHandler = { frame: () => undefined, badLength: () => undefined, closed: () => undefined };

class Told {
  readonly channel: FakeChannel = new FakeChannel();
  readonly connection: Connection;
  #read = 0;

  constructor(id: number, turn: ManualTurn, now: () => number) {
    this.connection = new Connection(id, this.channel, turn.turn, handler, now);
    this.connection.routes = true;
    this.channel.handler = this.connection;
  }

  /** Returns the versions of the tables that have arrived since the last call. */
  versions(): number[] {
    const bytes = this.channel.sent.slice(this.#read);
    this.#read += bytes.length;
    return decodeChunks([bytes])
      .filter(({ opcode }) => opcode === 'TABL')
      .map(({ body }) => decodeTable(body).version);
  }
}

class Scene {
  readonly clients: Told[] = [];
  readonly pushes: TablePushes;
  nowMs = 1_000_000;
  readonly #turn: ManualTurn = new ManualTurn();
  #table: RoutingTable = {
    version: 1,
    partitions: 2,
    self: 0,
    members: ['a:1', 'b:1'],
    primaries: Uint16Array.of(0, 1),
  };
  #atTurnEnd: (() => void)[] = [];
  #later: { readonly atMs: number; readonly run: () => void }[] = [];

  constructor(count: number) {
    for (let id = 0; id < count; id += 1) this.clients.push(new Told(id, this.#turn, () => this.nowMs));
    const scene = this;
    const context = contextOf({
      ports: {
        timers: {
          atTurnEnd: (run) => void this.#atTurnEnd.push(run),
          after: (ms, run) => {
            this.#later.push({ atMs: this.nowMs + ms, run });
            return { cancel: () => undefined };
          },
        },
      },
      get nowMs() {
        return scene.nowMs;
      },
      get table() {
        return scene.#table;
      },
    });
    this.pushes = new TablePushes(
      context,
      this.clients.map(({ connection }) => connection),
    );
    this.nowMs += 2 * ACTIVE_MS;
  }

  one(at: number): Told {
    return this.clients[at] as Told;
  }

  /** Marks the client at index `at` as recently active. */
  ask(at: number): void {
    this.one(at).connection.received(new Uint8Array(0));
  }

  /** Sets a new cluster map version and, if they are given, new primaries. */
  change(version: number, ...primaries: readonly number[]): void {
    this.#table = {
      ...this.#table,
      version,
      ...(primaries.length > 0 ? { primaries: Uint16Array.from(primaries) } : {}),
    };
    this.endTurn();
  }

  endTurn(): void {
    this.pushes.endOfTurn();
    this.#turn.end();
  }

  /** Runs the callbacks for the end of the turn, and then advances the clock by `ms`. */
  pass(ms: number): void {
    for (const run of this.#atTurnEnd.splice(0)) run();
    this.nowMs += ms;
    const due = this.#later.filter(({ atMs }) => atMs <= this.nowMs);
    this.#later = this.#later.filter((one) => !due.includes(one));
    for (const { run } of due) run();
    this.endTurn();
  }

  /** Counts the clients by the table versions that they have received since the last call. */
  told(): Record<string, number> {
    const counts: Record<string, number> = {};
    for (const client of this.clients) {
      const versions = client.versions().join(' ');
      counts[versions] = (counts[versions] ?? 0) + 1;
    }
    return counts;
  }
}

test('with few clients connected, a new routing table is sent immediately when a primary changes', (t) => {
  const scene = new Scene(3);
  scene.one(2).connection.routes = false;
  scene.change(2, 1, 1);
  t.deepEqual(scene.told(), { 2: 2, '': 1 });
  scene.pass(1000);
  t.deepEqual(scene.told(), { '': 3 });
});

test('if no primary has changed, a new routing table goes only to clients that got a redirect or KV_NO_QUORUM', (t) => {
  const scene = new Scene(4);
  replyMoved(scene.one(0).connection, 1, 0, 1);
  replyFail(scene.one(1).connection, 1, 'KV_NO_QUORUM', 'too few copies');
  replyFail(scene.one(2).connection, 1, 'KV_NOT_HELD', 'not held');
  scene.change(2);
  t.deepEqual(
    scene.clients.map((client) => client.versions()),
    [[2], [2], [], []],
  );
  scene.change(3);
  t.deepEqual(scene.told(), { '': 4 });
});

test('when many clients are connected, a new routing table is sent in batches, first to clients that recently sent a request or were redirected', (t) => {
  const scene = new Scene(3 * TABLES_AT_A_TIME);
  const last = 3 * TABLES_AT_A_TIME - 1;
  scene.ask(last);
  replyMoved(scene.one(last - 1).connection, 1, 0, 1);
  scene.change(2, 1, 1);
  t.deepEqual([scene.one(last).versions(), scene.one(last - 1).versions()], [[2], [2]]);
  t.is(scene.told()['2'], TABLES_AT_A_TIME - 2);
  scene.pass(PAUSE_MS);
  t.is(scene.told()['2'], TABLES_AT_A_TIME);
  scene.pass(PAUSE_MS);
  t.is(scene.told()['2'], TABLES_AT_A_TIME);
  scene.pass(PAUSE_MS);
  t.deepEqual(scene.told(), { '': 3 * TABLES_AT_A_TIME });
});

test('a client receives only the newest routing table if several changes occur before one is sent to it', (t) => {
  const scene = new Scene(2 * TABLES_AT_A_TIME);
  scene.change(2, 1, 1);
  scene.change(3, 0, 0);
  scene.change(4);
  for (let lots = 0; lots < 3; lots += 1) scene.pass(PAUSE_MS);
  t.deepEqual(scene.told(), { '2 4': TABLES_AT_A_TIME, 4: TABLES_AT_A_TIME });
});

test('at most one routing table is queued for a client that is not reading from its connection', (t) => {
  const scene = new Scene(1);
  const { channel } = scene.one(0);
  channel.holds = true;
  for (let version = 2; version < 50; version += 1) {
    scene.change(version, version % 2, 0);
    scene.pass(PAUSE_MS);
    scene.pushes.tick();
  }
  channel.holds = false;
  channel.drain();
  scene.pushes.tick();
  scene.pass(PAUSE_MS);
  t.deepEqual(scene.one(0).versions(), [2, 49]);
});

test('routing tables are not sent to closed connections', (t) => {
  const scene = new Scene(2 * TABLES_AT_A_TIME);
  scene.change(2, 1, 1);
  for (const { connection } of scene.clients) connection.ended(null);
  scene.pass(PAUSE_MS);
  scene.pass(PAUSE_MS);
  t.is(scene.told()['2'], TABLES_AT_A_TIME);
});
