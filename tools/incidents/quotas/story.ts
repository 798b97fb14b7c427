/** Draws the stories of a cluster in which every key counts against an untagged quota. */
import * as cluster from '../story/story.ts';

/** With less memory in use, each of two prefixes could be too small for 80 % of the smallest quota. */
const MEMORY_PERCENT_MIN = 70;

/** Returns the cluster's story of this seed, with its values divided between a named prefix and the empty one. */
export function drawStory(seed: number): cluster.Story {
  const story = cluster.drawStory(seed);
  const memory = story.memory === 'full' ? story.memory : Math.max(story.memory, MEMORY_PERCENT_MIN);
  return { ...story, memory, prefixes: ['team/', ''] };
}
