/**
 * Writes metrics in the Prometheus text format, version 0.0.4. Names, labels and help texts never come from user input,
 * so they are not escaped.
 */

/** The value of a single series, or the values of several series that differ in one label. */
type Values = number | boolean | readonly [label: string, byValue: Readonly<Record<string, number>>];

export interface Observed {
  /** The non-cumulative count of each histogram bucket, followed by the count above the last bound. */
  readonly counts: Iterable<number>;
  readonly sum: number;
}

export class Exposition {
  text = '';

  gauge(name: string, help: string, values: Values): void {
    this.#family(name, 'gauge', help, values);
  }

  counter(name: string, help: string, values: Values): void {
    this.#family(name, 'counter', help, values);
  }

  histogram(
    name: string,
    help: string,
    bounds: readonly number[],
    label: string,
    byValue: Readonly<Record<string, Observed>>,
  ): void {
    this.#head(name, 'histogram', help);
    for (const [value, { counts, sum }] of Object.entries(byValue)) {
      const labelled = `${label}="${value}"`;
      let total = 0;
      for (const [bucket, count] of [...counts].entries()) {
        total += count;
        this.text += `${name}_bucket{${labelled},le="${bounds[bucket] ?? '+Inf'}"} ${total}\n`;
      }
      this.text += `${name}_sum{${labelled}} ${sum}\n${name}_count{${labelled}} ${total}\n`;
    }
  }

  #family(name: string, type: string, help: string, values: Values): void {
    this.#head(name, type, help);
    if (typeof values !== 'object') this.text += `${name} ${Number(values)}\n`;
    else
      for (const [value, number] of Object.entries(values[1]))
        this.text += `${name}{${values[0]}="${value}"} ${number}\n`;
  }

  #head(name: string, type: string, help: string): void {
    this.text += `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n`;
  }
}
