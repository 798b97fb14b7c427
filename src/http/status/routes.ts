/** Serves `GET /status` and `GET /partitions`. Like the commands that show the same data, they need only a login. */
import { KeyvalError } from '../../errors.ts';
import { partitionsDocument } from '../../node/admin/partitions-document.ts';
import type { Call } from '../call.ts';
import { DEFAULT_LIMIT, LIMIT_MAX } from '../paging.ts';
import { answerJson } from '../responses.ts';
import { statusDocument } from './status-document.ts';
import { recentSurvey } from './survey.ts';

export async function getStatus({ exchange, node, clients }: Call): Promise<void> {
  answerJson(exchange, 200, statusDocument(await recentSurvey(node, clients)));
}

export function getPartitions({ exchange, node, query }: Call): void {
  const offset = query.integer('offset', Number.MAX_SAFE_INTEGER, 0) ?? 0;
  const limit = query.integer('limit', LIMIT_MAX) ?? DEFAULT_LIMIT;
  const selection = { offset, limit, isUnhealthyOnly: query.flag('unhealthy') };
  if (node.clusterMap === null)
    throw new KeyvalError('KV_NO_QUORUM', 'this node has not joined a cluster yet; GET /status shows why');
  answerJson(exchange, 200, partitionsDocument(node.clusterMap, node.controlStatus(), selection));
}
