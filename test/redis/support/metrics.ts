import { until } from '../../../tools/until.ts';

/** Returns the value of a series of a node that needs no login. */
export async function metric(address: string, series: string): Promise<number> {
  const lines = (await (await fetch(`http://${address}/metrics`)).text()).split('\n');
  return Number(lines.find((line) => line.startsWith(`${series} `))?.slice(series.length));
}

export function untilMetric(address: string, series: string, value: number): Promise<void> {
  return until(async () => (await metric(address, series)) === value, { goal: `${series} is ${value}` });
}
