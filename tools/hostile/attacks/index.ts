/** Lists all attacks of `npm run hostile` in the order in which they run. */
import { type Attack, pause } from '../attack.ts';
import { bursts } from './bursts.ts';
import { crowds } from './crowds.ts';
import { garbage } from './garbage.ts';
import { gossipAttacks } from './gossip.ts';
import { handshakes } from './handshakes.ts';
import { httpAttacks } from './http.ts';
import { impostors } from './impostors.ts';
import { tamperedLinks } from './links.ts';
import { neverRead } from './never-read.ts';
import { redisAttacks } from './redis.ts';
import { users } from './users.ts';
import { watchers } from './watchers.ts';

/** This attack does nothing, and provides the baseline for the others. */
const calm: Attack = { name: 'calm', does: 'sends nothing', run: ({ seconds }) => pause(seconds * 1000) };

export const attacks: readonly Attack[] = [
  calm,
  ...garbage,
  ...neverRead,
  ...bursts,
  ...watchers,
  ...crowds,
  ...httpAttacks,
  ...redisAttacks,
  ...gossipAttacks,
  ...impostors,
  ...users,
  tamperedLinks,
  ...handshakes,
];
