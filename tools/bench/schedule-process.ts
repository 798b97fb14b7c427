/** A process of an application for `npm run bench -- schedules`. Its arguments are a built package and the endpoints. */
import { pathToFileURL } from 'node:url';
import { answerQuestions } from '../child.ts';
import { settledUsage } from './gc-watch.ts';

export type Question =
  'memory' | 'cpu' | 'runs' | { readonly prefix: string; readonly count: number; readonly everyMs: number };

const [entry = '', ...endpoints] = process.argv.slice(2);
const { connect }: typeof import('../../src/index.ts') = await import(pathToFileURL(entry).href);
const client = await connect(endpoints);
let schedules = new AbortController();
let runs = 0;

answerQuestions(async (question: Question) => {
  if (question === 'memory') return settledUsage();
  if (question === 'cpu') return process.cpuUsage();
  if (question === 'runs') return runs;
  // The new schedules replace the previous ones.
  schedules.abort();
  schedules = new AbortController();
  const { signal } = schedules;
  for (let index = 0; index < question.count; index += 1)
    client
      .schedule(`${question.prefix}/${index}`, { everyMs: question.everyMs, signal }, () => (runs += 1))
      .catch((error) => signal.aborted || Promise.reject(error));
  return null;
});
