/** Warns the commands that describe or copy an entire cluster if their endpoints lead to several. */
import type { Client } from '../../client/client.ts';
import { separateClustersText } from '../../client/connection/endpoint-survey.ts';
import { note } from './streams.ts';

/** Checks all endpoints, which takes at most a second, and prints a note if they lead to separate clusters. */
export async function noteSeparateClusters({ dispatcher: { survey } }: Pick<Client, 'dispatcher'>): Promise<void> {
  await survey.probe({ isAwaited: true });
  const problem = separateClustersText(survey.result());
  if (problem !== null) note(problem);
}
