/** Nodes, clients and data of the newest release keep working. Ports 29820 to 29830. */
import { RECENT_RELEASES } from '../../tools/upgrade/versions.ts';
import { testUpgradeFrom } from './support/upgrades.ts';

testUpgradeFrom(RECENT_RELEASES[0], 29_820);
