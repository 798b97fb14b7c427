/** Elections in a simulated cluster, with voters and primaries that fail. */
import type { KeyvalError } from '../../../src/errors.ts';
import type { ElectionOptions } from '../../../src/gossip/vine/types.ts';
import type { SimClient } from '../../../src/testing/cluster/sim-cluster.ts';
import { type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';

const LEASE_MS = 3000;
const TAKE_OVER_MS = 3 * LEASE_MS;

/** A set of voters on one topic, with the events that they receive. */
class Poll {
  readonly events: string[] = [];
  readonly told: { voter: SimClient; value: unknown; token: bigint; hasFinished: boolean }[] = [];
  act: (voter: SimClient) => unknown = () => undefined;
  readonly #cluster: StoredCluster;
  readonly #options: ElectionOptions;

  constructor(cluster: StoredCluster, options: Partial<ElectionOptions> = {}) {
    this.#cluster = cluster;
    this.#options = { topic: 'mail', total: 3, expire: 20_000, ...options };
  }

  vote(name: string, choice: unknown): SimClient {
    const voter = this.#cluster.sim.addClient({ name, leaseMs: LEASE_MS });
    voter.client.vine
      .on('quorum', async (_, value, { token }) => {
        const told = { voter, value, token: token as bigint, hasFinished: false };
        this.told.push(told);
        this.events.push(`${name}: ${value}`);
        await this.act(voter);
        told.hasFinished = true;
      })
      .on('expire', () => this.events.push(`${name} expired`))
      .on('error', (error) => this.events.push(`${name} ${(error as KeyvalError).code}`))
      .election(this.#options)
      .vote(this.#options.topic, choice);
    return voter;
  }

  /** Casts votes in sequence. `votes` has the form `a=x b=y`, with pairs of voter and choice. */
  async inTurn(votes: string): Promise<void> {
    for (const vote of votes.split(' ')) {
      this.vote(...(vote.split('=') as [string, string]));
      await this.#cluster.sleep(100);
    }
  }
}

function work({ process }: SimClient, ms: number): Promise<void> {
  return new Promise((resolve) => void process.timers.after(ms, resolve));
}

scenario(
  'V23: when clients vote on a value, repeated votes and votes beyond the expected number of voters do not count towards the majority',
  {},
  async (t, cluster) => {
    const poll = new Poll(cluster, { expire: 2000 });
    await poll.inTurn('a=x a=x b=y c=z d=x');
    await cluster.until(() => poll.events.length === 5);
    t.deepEqual(
      poll.events.splice(0).sort(),
      [...'aabcd'].map((name) => `${name} expired`),
    );
    await poll.inTurn('a=y b=y');
    t.deepEqual(poll.events, ['b: y']);
  },
);

scenario(
  'V24: when clients vote on a value, only the client whose vote completes the majority is notified of the result',
  {},
  async (t, cluster) => {
    const poll = new Poll(cluster);
    poll.act = (voter) => work(voter, TAKE_OVER_MS);
    await poll.inTurn('a=x b=y c=x d=y');
    await cluster.until(() => poll.told[0]?.hasFinished === true);
    await cluster.sleep(100);
    await poll.inTurn('e=y f=y');
    await cluster.sleep(15_000);
    t.deepEqual(poll.events, ['c: x']);
    await poll.inTurn('a=z b=z');
    t.deepEqual(poll.events, ['c: x', 'b: z']);
  },
);

const losses: Record<string, (voter: SimClient) => unknown> = {
  killed: ({ process }) => process.crash(true),
  frozen: ({ process }) => process.pause(),
  closed: ({ client }) => client.close(),
};
for (const [how, lose] of Object.entries(losses)) {
  scenario(
    `V24: when clients vote on a value and the client that is handling the result is ${how}, another voter is notified of the result`,
    {},
    async (t, cluster) => {
      const poll = new Poll(cluster, { expire: 1000 });
      poll.act = (voter) => work(voter, 1000);
      await poll.inTurn('a=x b=y c=x');
      await lose(poll.told[0]?.voter as SimClient);
      await cluster.sleep(TAKE_OVER_MS);
      poll.told[0]?.voter.process.resume();
      await cluster.sleep(TAKE_OVER_MS);
      t.regex(poll.events.join(), /^c: x,[ab]: x$/);
      t.true((poll.told[1]?.token as bigint) > (poll.told[0]?.token as bigint));
    },
  );
}

scenario(
  'V24: when the listener that handles the result of a vote closes its own client, the result is not delivered again to another voter',
  {},
  async (t, cluster) => {
    const poll = new Poll(cluster);
    poll.act = ({ client }) => client.close();
    await poll.inTurn('a=x b=x');
    await cluster.sleep(TAKE_OVER_MS);
    t.deepEqual(poll.events, ['b: x']);
    t.true(poll.told[0]?.hasFinished);
  },
);

scenario('a vote counts even if its client closes immediately afterwards', {}, async (t, cluster) => {
  const poll = new Poll(cluster);
  await poll.inTurn('a=x');
  await poll.vote('b', 'x').client.close();
  await cluster.sleep(1000);
  t.deepEqual(poll.events, ['a: x']);
});

scenario(
  'V23: a vote that is delayed in the network does not overwrite votes that were cast meanwhile',
  {},
  async (t, cluster) => {
    const poll = new Poll(cluster, { total: 12, min: 12 });
    await poll.inTurn('a=x');
    const slow = poll.vote('slow', 'x');
    cluster.sim.network.link(slow.process.host, cluster.primary.host).slowness = 1000;
    const closed = slow.client.close();
    for (let voter = 0; voter < 10; voter += 1) {
      await cluster.sleep(200);
      await poll.vote(`v${voter}`, 'x').client.close();
    }
    await closed;
    await cluster.sleep(1000);
    t.deepEqual(poll.events, ['a: x']);
  },
);

scenario(
  "a voter gets a KV_USAGE error if its election options differ from those of other voters, or if the election's key holds unrelated data",
  {},
  async (t, cluster) => {
    await cluster.client.put('vine/elections/taken', 'null');
    const polls = [{}, { total: 5 }, { topic: 'taken' }].map((options) => new Poll(cluster, options));
    for (const poll of polls) await poll.inTurn('a=x');
    await cluster.sleep(1000);
    t.deepEqual(
      polls.flatMap(({ events }) => events),
      ['a KV_USAGE', 'a KV_USAGE'],
    );
  },
);

scenario(
  'V23, V24: when a primary and a voting client crash while clients vote on a value, a surviving voter handles the result',
  {},
  async (t, cluster) => {
    const random = cluster.sim.world.random('elections');
    let takeOvers = 0;
    for (let round = 0; round < 20; round += 1) {
      const poll = new Poll(cluster, { topic: `topic ${round}`, total: 5 });
      poll.act = (voter) => work(voter, 20);
      const voters = [...'xxyxx'].map((choice, index) => poll.vote(`v${index}`, choice));
      await cluster.sleep(random.float() * 40);
      cluster.sim.crashNode(cluster.primary, round % 2 === 0);
      await cluster.sleep(random.float() * 20);
      const killed = round % 3 === 0 ? undefined : (poll.told[0]?.voter ?? voters[round % 5]);
      killed?.process.crash(false);
      await cluster.sleep(TAKE_OVER_MS);
      const [first, second] = poll.told;
      t.regex(poll.events.join(), /^v\d: x(,v\d: x)?$/);
      t.true((second ?? first)?.hasFinished);
      if (first && second) t.true(first.voter === killed && second.token > first.token);
      takeOvers += poll.told.length - 1;
      for (const { process } of voters) process.crash(false);
      await cluster.start();
    }
    t.true(takeOvers > 0);
  },
);

scenario(
  'V24: if all voters close before any of them handles the result of their vote, the result is delivered to a client that votes later',
  {},
  async (t, cluster) => {
    const poll = new Poll(cluster);
    const told: unknown[] = [];
    const { vine } = cluster.client;
    vine.on('quorum', (_, value) => told.push(value)).election({ topic: 'mail', total: 3 });
    for (const name of 'ab') await poll.vote(name, 'x').client.close();
    await cluster.sleep(1000);
    vine.vote('mail', 'y');
    await cluster.sleep(1000);
    t.deepEqual([poll.events, told], [[], ['x']]);
  },
);

scenario(
  'V24: when a client receives the results of two votes together and closes while handling the first, another voter receives the second',
  {},
  async (t, cluster) => {
    const topics = ['{mail}1', '{mail}2']; // These topics share a partition, so their replies arrive together.
    const told: string[] = [];
    const { client } = cluster.sim.addClient();
    client.vine.on('quorum', (topic) => told.push(topic) && client.close());
    cluster.client.vine.on('quorum', (topic) => told.push(topic));
    for (const { vine } of [cluster.client, client]) {
      for (const topic of topics) vine.election({ topic, total: 2 }).vote(topic, 'x');
      await cluster.sleep(1100);
    }
    t.deepEqual(told.sort(), topics);
  },
);

scenario(
  'an election whose deadline passes during an outage expires when the cluster is back',
  { nodes: 1 },
  async (t, cluster) => {
    const poll = new Poll(cluster, { expire: 2000 });
    await poll.inTurn('a=x');
    cluster.kill();
    await cluster.sleep(30_000);
    t.deepEqual(poll.events, []);
    cluster.boot();
    await cluster.until(() => poll.events.length > 0);
    t.deepEqual(poll.events, ['a expired']);
  },
);

scenario(
  'if the key that stores the votes of an undecided election is lost, the clients that had voted send their votes again',
  {},
  async (t, cluster) => {
    const poll = new Poll(cluster, { expire: 60_000 });
    await poll.inTurn('a=x');
    await cluster.client.delete('vine/elections/mail');
    await cluster.sleep(1000);
    await poll.inTurn('b=x');
    t.deepEqual(poll.events, ['b: x']);
  },
);

scenario('votes for objects that differ only in property order count as the same choice', {}, async (t, cluster) => {
  const poll = new Poll(cluster);
  poll.vote('a', { id: 1, tag: 'x' });
  poll.vote('b', { tag: 'x', id: 1 });
  await cluster.sleep(1000);
  t.deepEqual(poll.told[0]?.value, { id: 1, tag: 'x' });
});
