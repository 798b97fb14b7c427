/** `keyval locks graph` prints the wait-for graph of all locks, as a table, as JSON or for Graphviz. */

import { counted } from '../../base/counted.ts';
import type { LockList } from '../../client/admin/lock-admin.ts';
import { isTruncated } from '../../client/admin/lock-pages.ts';
import type { Owner, Wait } from '../../client/admin/waits/listed-lock.ts';
import {
  cycleOf,
  HOLDERS_REPEATED_MAX,
  uncertaintyOf,
  type WaitGraph,
  waitGraph,
} from '../../client/admin/waits/wait-graph.ts';
import { ExitCode, usage } from '../../errors.ts';
import { systemClock } from '../../io/process/clock.ts';
import type { Action } from '../shared/action-command.ts';
import { type Document, type Format, formatOf, printResults } from '../shared/output.ts';
import { note, print } from '../shared/streams.ts';
import { fittedTable, shortened } from '../shared/table.ts';
import { errorLines, keyText, missingDocument, missingLines, shownText, timeText } from './text.ts';

export const graphAction: Action = {
  name: 'graph',
  acceptsAnyCluster: true,
  synopsis: 'graph [--dot]',
  summary:
    'show the wait-for graph and mark its cycles (possible deadlocks). The exit code is 1 if the graph is incomplete or a node does not reply',
  options: ['dot'],
  check(values) {
    if (values.flag('dot') && values.isGiven('output') && formatOf(values) !== 'table')
      throw usage('--dot cannot be combined with --output json or ndjson');
  },
  async run({ client, values, format }) {
    const startMs = systemClock.monotonicMs();
    const found = await client.admin().waitedLocks();
    const graph = waitGraph(found.locks, keyText, systemClock.monotonicMs() - startMs);
    if (values.flag('dot')) await print(dotText(graph, !found.truncated));
    else await printGraph(format, graph, found);
    if (graph.repeatedEdges > 0)
      note(
        `where more than ${HOLDERS_REPEATED_MAX} holders block a mode, they are listed for its first waiter only; all cycles were searched`,
      );
    const missing = incompleteLines(found);
    for (const line of missing) note(line);
    return missing.length === 0 ? ExitCode.ok : ExitCode.error;
  },
};

/**
 * Prints the wait-for graph. Only the requested format is built, because a graph can have hundreds of thousands of
 * edges.
 */
function printGraph(format: Format, graph: WaitGraph, found: LockList): Promise<void> {
  if (format === 'table') return print(`${graphText(graph, !found.truncated)}\n`);
  const lines = graph.waits.map((wait) => waitDocument(wait, graph));
  const cycles = graph.cycles.map((cycle) => ({
    text: cycleText(cycle, graph),
    isCertain: uncertaintyOf(cycle, graph) === null,
  }));
  const document = { waits: lines, cycles, repeatedEdges: graph.repeatedEdges, ...missingDocument(found) };
  return printResults(format, { document, lines, text: '' });
}

/** Returns the notes about nodes that did not reply and locks that were read only in part. */
export function incompleteLines(found: LockList): string[] {
  const cut = found.locks.filter(isTruncated).length;
  if (cut === 0) return missingLines(found);
  return [
    ...(found.silentPartitions === 0 ? errorLines(found) : missingLines(found)),
    `the graph is incomplete and may miss cycles: only the first holders and waiters of ${counted(cut, 'lock')} could be read, because the primary failed or the lock changed too quickly`,
  ];
}

function waitDocument(edge: Wait, graph: WaitGraph): Document {
  const { from, to, ...wait } = edge;
  const cycle = cycleOf(graph, edge);
  return { from: ownerDocument(from), to: ownerDocument(to), ...wait, cycle: cycle === 0 ? null : cycle };
}

function ownerDocument({ id, name, flow }: Owner): Document {
  return { id, name, flow };
}

const HEADINGS = ['WHO', 'WAITS FOR', 'LOCK', 'WANTED', 'HELD', 'SINCE', 'CYCLE'];
/** The columns to drop, in this order, if the terminal is too narrow. */
const OPTIONAL_COLUMNS = ['CYCLE', 'HELD', 'WANTED'];

export function graphText(graph: WaitGraph, isComplete = true): string {
  if (graph.waits.length === 0)
    return isComplete ? 'no client is waiting for a lock' : 'no waits were found, but the graph is incomplete';
  const rows = graph.waits.map((wait) => {
    const { from, to, key, wanted, held, waitedMs } = wait;
    const cycle = cycleOf(graph, wait);
    const mark = cycle === 0 ? '-' : `${cycle}`;
    return [
      ownerText(from),
      ownerText(to),
      shortened(key),
      wanted,
      held ?? '(ahead in queue)',
      timeText(waitedMs),
      mark,
    ];
  });
  const cycles = graph.cycles.map((cycle, at) => `cycle ${at + 1}: ${cycleText(cycle, graph)}`);
  const text = fittedTable([HEADINGS, ...rows], OPTIONAL_COLUMNS);
  return cycles.length === 0 ? text : [text, '', ...cycles].join('\n');
}

function ownerText({ name, flow }: Owner): string {
  if (name === '') return '(lock-delay)';
  return flow === 0 ? shownText(name) : `${shownText(name)} flow ${flow}`;
}

function cycleText(cycle: readonly Wait[], graph: WaitGraph): string {
  const steps = cycle.map(({ from, key }) => `${ownerText(from)} → ${shortened(key)}`);
  const last = ownerText((cycle[0] as Wait).from);
  const doubt = uncertaintyOf(cycle, graph);
  return `${[...steps, last].join(' → ')}${doubt === null ? '' : ` (unconfirmed: ${doubt})`}`;
}

/** Formats the wait-for graph in the Graphviz DOT language (https://graphviz.org/doc/info/lang.html). */
export function dotText(graph: WaitGraph, isComplete = true): string {
  const owners = new Map(graph.waits.flatMap(({ from, to }) => [from, to]).map((owner) => [owner.id, owner]));
  const inCycle = new Set(graph.cycles.flat().flatMap(({ from, to }) => [from.id, to.id]));
  const nodes = [...owners.values()].map(
    (owner) => `  ${quote(owner.id)} [label=${quote(ownerText(owner))}${inCycle.has(owner.id) ? ', color=red' : ''}];`,
  );
  const edges = graph.waits.map((wait) => {
    const { from, to, key, wanted, held, waitedMs } = wait;
    const label = `${shortened(key)}: ${wanted}, ${timeText(waitedMs)}`;
    const style = held === null ? ', style=dashed' : '';
    const mark = cycleOf(graph, wait) === 0 ? '' : ', color=red, penwidth=2';
    return `  ${quote(from.id)} -> ${quote(to.id)} [label=${quote(label)}${style}${mark}];`;
  });
  const warning = isComplete ? [] : ['  label="This graph is incomplete";'];
  return ['digraph locks {', '  rankdir=LR;', '  node [shape=box];', ...warning, ...nodes, ...edges, '}', ''].join(
    '\n',
  );
}

function quote(text: string): string {
  return `"${text.replaceAll('\\', '\\\\').replaceAll('"', '\\"')}"`;
}
