/** Formats the cluster's warnings for `keyval status` and `keyval cluster status`. */
import { type ClusterReports, clusterWarnings } from '../../http/status/cluster-warnings.ts';
import { joinParagraphs } from '../shared/table.ts';

/** Returns a paragraph for each action, so that a problem of many nodes has its advice only once. */
export function warningsText(reports: Omit<ClusterReports, 'unixMs'>): string {
  const groups = Map.groupBy(clusterWarnings({ ...reports, unixMs: Date.now() }), ({ action }) => action);
  return joinParagraphs(
    [...groups].map(([action, group]) => [...group.map(({ message }) => message), action].join('\n')),
  );
}
