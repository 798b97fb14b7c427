/** Runs a real Prometheus with the example alert rules, and node_exporter. Both listen only on 127.0.0.1. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { reservePort } from '../../../tools/reserve-port.ts';
import { type PollOptions, poll, until } from '../../../tools/until.ts';
import { NEWEST_RELEASE } from '../../../tools/upgrade/versions.ts';
import { folderFor } from '../../helpers/notes.ts';

const RULES = 'examples/keyval-alerts.yml';
export const POLLING: PollOptions = { intervalMs: 250, timeoutMs: 90_000 };

/** The addresses of each job's targets. */
type Targets = Readonly<Record<string, readonly string[]>>;
type Labels = Readonly<Record<string, string>>;

/** Shortens the waits of the rules and the steps of their subqueries. Selectors and thresholds stay as they are. */
function shortened(rules: string): string {
  return rules.replaceAll(/^( +for:) \w+$/gm, '$1 1s').replaceAll(/\[\w+:\w+\]/g, '[10m:1s]');
}

/** Starts a server on a reserved port, and returns its address once `readyPath` responds. */
async function serve(t: ExecutionContext, program: string, args: string[], readyPath: string): Promise<string> {
  const address = `127.0.0.1:${await reservePort()}`;
  const child = spawn(program, [`--web.listen-address=${address}`, '--log.level=error', ...args], {
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  child.stderr.on('data', (chunk) => t.log(`${program}: ${chunk}`));
  const closed = once(child, 'close');
  t.teardown(async () => {
    child.kill('SIGKILL');
    await closed;
  });
  const isReady = async (): Promise<boolean> => {
    if (child.exitCode !== null) throw new Error(`${program} has exited with code ${child.exitCode}`);
    return (await fetch(`http://${address}${readyPath}`).catch(() => null))?.ok === true;
  };
  await until(isReady, { ...POLLING, goal: `${program} is ready` });
  return address;
}

/** Starts a node_exporter that serves only the `.prom` files in `folder`, and returns its address. */
export function startNodeExporter(t: ExecutionContext, folder: string): Promise<string> {
  const collectors = ['--collector.disable-defaults', '--collector.textfile', '--web.disable-exporter-metrics'];
  return serve(t, 'prometheus-node-exporter', [...collectors, `--collector.textfile.directory=${folder}`], '/metrics');
}

export class Prometheus {
  readonly #t: ExecutionContext;
  readonly #folder: string;
  #address = '';

  private constructor(t: ExecutionContext) {
    this.#t = t;
    this.#folder = folderFor(t);
  }

  /** Starts Prometheus. It also loads the rules of the newest release, whose names get the prefix `Released`. */
  static async start(t: ExecutionContext, targets: Targets): Promise<Prometheus> {
    const prometheus = new Prometheus(t);
    const path = (name: string): string => join(prometheus.#folder, name);
    const released = execFileSync('git', ['show', `${NEWEST_RELEASE}:${RULES}`], { encoding: 'utf8' });
    writeFileSync(path('current.yml'), shortened(readFileSync(RULES, 'utf8')));
    writeFileSync(path('released.yml'), shortened(released).replaceAll('- alert: ', '- alert: Released'));
    const config = {
      global: { scrape_interval: '1s', evaluation_interval: '1s' },
      rule_files: ['current.yml', 'released.yml'],
      scrape_configs: [{ job_name: 'all', file_sd_configs: [{ files: ['targets.json'], refresh_interval: '1s' }] }],
    };
    writeFileSync(path('config.yml'), JSON.stringify(config));
    prometheus.discover(targets);
    const args = [`--config.file=${path('config.yml')}`, `--storage.tsdb.path=${path('data')}`];
    prometheus.#address = await serve(t, 'prometheus', args, '/-/ready');
    return prometheus;
  }

  /** Replaces the targets in service discovery. */
  discover(targets: Targets): void {
    const groups = Object.entries(targets).map(([job, addresses]) => ({ labels: { job }, targets: addresses }));
    writeFileSync(join(this.#folder, 'draft'), JSON.stringify(groups));
    renameSync(join(this.#folder, 'draft'), join(this.#folder, 'targets.json'));
  }

  /** Waits until a PromQL expression has a result. */
  async untilTrue(expression: string): Promise<void> {
    await until(async () => (await this.#query(expression)).length > 0, { ...POLLING, goal: expression });
  }

  /**
   * Waits until exactly the expected alerts fire, of those whose names match `pattern`, and no other one is pending.
   * An alert is written as its name, its severity and the value of `label`, if it has one.
   */
  async expectAlerts(pattern: string, label: string, expected: readonly string[]): Promise<void> {
    const read = async (): Promise<string[]> =>
      (await this.#query(`ALERTS{alertname=~"${pattern}"}`))
        .map((one) => [one.alertname, one.alertstate === 'firing' ? one.severity : 'pending', one[label]])
        .map((words) => words.join(' ').trim())
        .sort();
    const sorted = expected.toSorted();
    const found = await poll(read, (alerts) => `${alerts}` === `${sorted}`, POLLING);
    this.#t.deepEqual(found, sorted);
  }

  async #query(expression: string): Promise<Labels[]> {
    const response = await fetch(`http://${this.#address}/api/v1/query?query=${encodeURIComponent(expression)}`);
    if (!response.ok) throw new Error(`${expression}: ${await response.text()}`);
    const { data } = (await response.json()) as { data: { result: { metric: Labels }[] } };
    return data.result.map(({ metric }) => metric);
  }
}
