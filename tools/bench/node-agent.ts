/**
 * Preloaded into a node process with `--import`. On request from the parent tool, it reports the node's memory usage,
 * CPU time and garbage collection pauses, and records CPU profiles.
 */

import { answerQuestions } from '../child.ts';
import { GcWatch, settledUsage } from './gc-watch.ts';
import { Profiler } from './profile.ts';

export type AgentQuestion =
  'memory' | 'cpu' | 'begin pauses' | 'end pauses' | 'begin profile' | { readonly profile: string };

const watch = new GcWatch();
const profiler = new Profiler();

answerQuestions(async (question: AgentQuestion) => {
  if (question === 'memory') return settledUsage();
  if (question === 'cpu') return process.cpuUsage();
  if (question === 'begin pauses') return watch.begin();
  if (question === 'end pauses') return watch.end();
  if (question === 'begin profile') return profiler.begin();
  return profiler.end(question.profile);
});
