/** The live charts of requests, latency and locks. Each legend also gives the values as text. */
import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import type uPlot from 'uplot';
import { formatCount, formatDuration, formatTime } from '../shared/format.ts';
import { Card } from '../shared/page.tsx';
import type { Sample } from './history.ts';
import { type ChartSpec, createPlot, HEIGHT, plotData } from './plot.ts';

const formatRate = (rate: number): string => (rate < 10 ? `${Number(rate.toFixed(1))}` : formatCount(rate));

const CHARTS: readonly ChartSpec[] = [
  {
    title: 'Requests per second',
    format: formatRate,
    series: [
      { metric: 'reads', label: 'Reads' },
      { metric: 'writes', label: 'Writes' },
      { metric: 'lockRequests', label: 'Locks' },
      { metric: 'errors', label: 'Errors' },
    ],
  },
  {
    title: 'Request latency',
    format: formatDuration,
    whenEmpty: 'No requests',
    series: [
      { metric: 'latencyP50', label: 'Median' },
      { metric: 'latencyP99', label: '99th percentile' },
    ],
  },
  {
    title: 'Locks',
    format: formatRate,
    series: [
      { metric: 'locks', label: 'Held' },
      { metric: 'waiters', label: 'Waiting' },
    ],
  },
  {
    title: 'Lock wait time',
    format: formatDuration,
    whenEmpty: 'No wait has ended',
    series: [
      { metric: 'waitP50', label: 'Median' },
      { metric: 'waitP99', label: '99th percentile' },
    ],
  },
];

export function Charts({ samples }: { readonly samples: readonly Sample[] }): VNode {
  return (
    <>
      <div class="charts">
        {CHARTS.map((spec) => (
          <Chart key={spec.title} spec={spec} samples={samples} />
        ))}
      </div>
      <p class="hint">The charts cover all nodes for up to five minutes, while this page is visible.</p>
    </>
  );
}

function Chart({ spec, samples }: { readonly spec: ChartSpec; readonly samples: readonly Sample[] }): VNode {
  const frame = useRef<HTMLDivElement>(null);
  const [plot, setPlot] = useState<uPlot | null>(null);
  const [pointedAt, setPointedAt] = useState<number | null>(null);
  useEffect(() => {
    const element = frame.current as HTMLDivElement;
    const created = createPlot(spec, element, setPointedAt);
    const resizes = new ResizeObserver(() => created.setSize({ width: element.clientWidth, height: HEIGHT }));
    resizes.observe(element);
    const scheme = matchMedia('(prefers-color-scheme: dark)');
    scheme.onchange = (): void => created.redraw();
    setPlot(created);
    return () => {
      scheme.onchange = null;
      resizes.disconnect();
      created.destroy();
    };
  }, [spec]);
  useEffect(() => plot?.setData(plotData(spec, samples)), [plot, spec, samples]);

  const pointed = pointedAt === null ? undefined : samples[pointedAt];
  const shown = pointed ?? samples.at(-1);
  const peaks = spec.series.flatMap(({ metric, label }) => {
    const values = samples.flatMap((sample) => sample[metric] ?? []);
    return values.length === 0 ? [] : `${label} ${spec.format(values.reduce((one, other) => Math.max(one, other)))}`;
  });
  const emptyText = spec.whenEmpty ?? 'No data yet';
  const description = peaks.length === 0 ? emptyText : `Highest values: ${peaks.join(', ')}`;
  return (
    <Card title={spec.title} actions={pointed && <span class="hint">{formatTime(pointed.atMs)}</span>}>
      <div class="chart" role="img" aria-label={`Chart of ${spec.title.toLowerCase()}. ${description}.`}>
        <div ref={frame} />
        {peaks.length === 0 && <p class="hint">{emptyText}</p>}
      </div>
      <ul class="legend">
        {spec.series.map(({ metric, label }, index) => (
          <li key={metric}>
            <span class={`line line-${index}`} /> {label}{' '}
            <strong>{shown?.[metric] === undefined ? '–' : spec.format(shown[metric])}</strong>
          </li>
        ))}
      </ul>
    </Card>
  );
}
