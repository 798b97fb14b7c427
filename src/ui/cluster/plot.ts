/** Configures uPlot for the dashboard's charts. The colours are read from the theme whenever a chart is drawn. */
import uPlot from 'uplot';
import { formatTime } from '../shared/format.ts';
import { HISTORY_MS, type Metric, type Sample } from './history.ts';

export const HEIGHT = 160;
/** The time axis starts with this span, and grows with the history. */
const SPAN_MIN_MS = 60_000;
const FONT = '12px system-ui, "Liberation Sans", sans-serif';
const LABEL_GAP = 32;
/** The colour and dash pattern of each series. The classes `line-N` of the legend repeat them. */
const LINES = [
  ['--accent', []],
  ['--warning', [6, 3]],
  ['--ok', [2, 3]],
  ['--danger', []],
] as const;
const compact = new Intl.NumberFormat('en-US', { notation: 'compact', maximumSignificantDigits: 3 });

export interface ChartSpec {
  readonly title: string;
  readonly series: readonly { readonly metric: Metric; readonly label: string }[];
  /** Set for a chart of durations, which has values only while something happens. */
  readonly whenEmpty?: string;
  format(value: number): string;
}

/** `onPoint` receives the index of the sample under the pointer, or null when the pointer leaves. */
export function createPlot(spec: ChartSpec, parent: HTMLElement, onPoint: (index: number | null) => void): uPlot {
  const colour = (name: string) => (): string => getComputedStyle(parent).getPropertyValue(name);
  const axis = {
    stroke: colour('--muted'),
    font: FONT,
    ticks: { show: false },
    grid: { stroke: colour('--border'), width: 1 },
  };
  const isDuration = spec.whenEmpty !== undefined;
  const lines = spec.series.map((_, index): uPlot.Series => {
    const [name, dash] = LINES[index] as (typeof LINES)[number];
    const points = { show: isDuration, size: 3, width: 0, fill: colour(name) };
    return { stroke: colour(name), width: 1.5, dash: dash.map((length) => length * devicePixelRatio), points };
  });
  const labelWidth = measureTimeLabel();
  const options: uPlot.Options = {
    width: parent.clientWidth,
    height: HEIGHT,
    ms: 1,
    // A time label is centred on its tick, which can lie on the right edge.
    padding: [8, labelWidth / 2, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false }, points: { show: false } },
    scales: {
      x: { range: (plot) => timeRange(plot.data[0]) },
      y: { range: (_, __, max) => [0, Math.max(1.1 * (max ?? 0), isDuration ? 1 : 4)] },
    },
    axes: [
      {
        ...axis,
        size: 28,
        gap: 10,
        space: labelWidth + LABEL_GAP,
        grid: { show: false },
        values: (_, times) => times.map(formatTime),
      },
      {
        ...axis,
        size: isDuration ? 72 : 48,
        values: (_, values) => values.map((value) => (isDuration ? spec.format(value) : compact.format(value))),
      },
    ],
    // The first series is drawn last, so that it covers the others where they coincide.
    series: [{}, ...lines.toReversed()],
    hooks: { setCursor: [({ cursor }) => onPoint(cursor.idx ?? null)] },
  };
  return new uPlot(options, plotData(spec, []), parent);
}

/** Returns an even number of pixels that fits a label of the time axis, whose width depends on the font and the locale. */
function measureTimeLabel(): number {
  const context = document.createElement('canvas').getContext('2d') as CanvasRenderingContext2D;
  context.font = FONT;
  const { width } = context.measureText(formatTime(new Date().setHours(20, 48, 48)));
  return 2 * Math.ceil(width / 2 + 1);
}

function timeRange(times: ArrayLike<number>): [number, number] {
  const last = times[times.length - 1] ?? Date.now();
  return [last - Math.min(HISTORY_MS, Math.max(SPAN_MIN_MS, last - (times[0] ?? last))), last];
}

export function plotData({ series }: ChartSpec, samples: readonly Sample[]): uPlot.AlignedData {
  return [
    samples.map(({ atMs }) => atMs),
    ...series.toReversed().map(({ metric }) => samples.map((sample) => sample[metric] ?? null)),
  ];
}
