/** Formats the table as Markdown. Its columns have fixed widths, so that a row can be printed once it is measured. */
import { digits, medianOf, ratiosOf, spreadOf, spreadText } from '../../figures.ts';
import type { Cost } from './measure.ts';

export const NAME_WIDTH = 42;

const COLUMNS = {
  row: NAME_WIDTH,
  'keyval, µs': 17,
  'compared with': 18,
  'its µs': 17,
  'ratio, servers': 21,
  'ratio, total': 21,
};

export const HEADING: string = [
  formatLine(Object.keys(COLUMNS)),
  formatLine(Object.values(COLUMNS).map((width) => '-'.repeat(width))),
].join('\n');

/** Formats the comparison of keyval's costs with another side's, which has none if it lacks the feature. */
export function formatComparison(row: string, own: readonly Cost[], name: string, other?: readonly Cost[]): string {
  if (other === undefined) return formatLine([row, formatCosts(own), name, 'not supported']);
  const ratios = [serversOf, totalsOf].map((figuresOf) =>
    figuresOf(other).includes(0) ? 'none' : spreadText(spreadOf(ratiosOf(figuresOf(own), figuresOf(other)))),
  );
  return formatLine([row, formatCosts(own), name, formatCosts(other), ...ratios]);
}

/** Formats a row that has no figures, with the first line of the reason. */
export function formatProblem(row: string, problem: string): string {
  return formatLine([row, problem.split('\n')[0] as string]);
}

function formatCosts(costs: readonly Cost[]): string {
  return `${digits(medianOf(serversOf(costs)))} + ${digits(medianOf(costs.map(({ clientMicros }) => clientMicros)))}`;
}

function serversOf(costs: readonly Cost[]): number[] {
  return costs.map(({ serverMicros }) => serverMicros);
}

function totalsOf(costs: readonly Cost[]): number[] {
  return costs.map(({ serverMicros, clientMicros }) => serverMicros + clientMicros);
}

function formatLine(cells: readonly string[]): string {
  const padded = Object.values(COLUMNS).map((width, column) => (cells[column] ?? '').padEnd(width));
  return `| ${padded.join(' | ')} |`;
}
