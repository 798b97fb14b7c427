/** Takes the place of MiniSearch in the search box of VitePress, whose options cannot rank whole pages. */
import MiniSearch, { type SearchResult } from 'minisearch';
import { search } from '../search/ranking.ts';
import { INDEX_OPTIONS } from '../search/terms.ts';

function loadJSON(json: string): { search(query: string): SearchResult[] } {
  const index = MiniSearch.loadJSON(json, INDEX_OPTIONS);
  return {
    search: (query) => search(index, query).map((result) => ({ ...result, id: siteBase + result.id.slice(1) })),
  };
}

const engine: { loadJSON: typeof loadJSON } = { loadJSON };
export default engine;
