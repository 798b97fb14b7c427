/** Nodes, clients and data of the older releases from protocol version 5 on keep working. Ports 29840 to 29850. */
import { RECENT_RELEASES } from '../../tools/upgrade/versions.ts';
import { testUpgradeFrom } from './support/upgrades.ts';

for (const commit of RECENT_RELEASES.slice(1)) testUpgradeFrom(commit, 29_840);
