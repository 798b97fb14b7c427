/** Makes VitePress read the pages as GitHub does, without its Vue templates and its own kinds of anchors and links. */
import { slug } from 'github-slugger';
import type { MarkdownOptions, MarkdownRenderer } from 'vitepress';
import { siteLinkOf } from './paths.ts';

const CODE_OR_COMMENT = /(`+)[\s\S]*?\1|<!--[\s\S]*?-->/g;
/** The manual's names for code that the highlighter has no grammar for. */
const PLAIN_LANGUAGES = /^(crontab|login|promql|session)\b/;
/** A table with at least this many columns shows each row as a card on a phone. */
const CARD_COLUMNS = 3;

/** Hides HTML comments, and leaves `{{ }}` as text. */
function keepProse(md: MarkdownRenderer): void {
  md.core.ruler.before('block', 'comments', (state) => {
    state.src = state.src.replace(CODE_OR_COMMENT, (match, ticks) => (ticks ? match : ''));
  });
  const render = md.renderer.render.bind(md.renderer);
  md.renderer.render = (tokens, options, env) => {
    for (const token of tokens) if (token.type === 'fence') token.info = token.info.replace(PLAIN_LANGUAGES, 'text');
    const html = render(tokens, options, env);
    return tokens[0]?.type === 'inline' ? html : `<div v-pre>${html}</div>`;
  };
}

function translateLinks(md: MarkdownRenderer): void {
  md.renderer.rules.link_open = (tokens, index, options, env, renderer) => {
    const link = tokens[index];
    link?.attrSet('href', siteLinkOf(link.attrGet('href') ?? '', env.relativePath));
    return renderer.renderToken(tokens, index, options);
  };
}

/** Gives each cell of a wide table the title of its column, which the style sheet shows on a phone. */
function labelCells(md: MarkdownRenderer): void {
  md.core.ruler.push('cell-labels', ({ tokens }) => {
    let labels: string[] = [];
    let cells = 0;
    for (const [index, token] of tokens.entries()) {
      if (token.type === 'table_open') [labels, cells] = [[], 0];
      if (token.type === 'th_open') labels.push(tokens[index + 1]?.children?.map((t) => t.content).join('') ?? '');
      if (token.type === 'td_open' && labels.length >= CARD_COLUMNS) {
        token.attrSet('data-label', labels[cells++ % labels.length] ?? '');
      }
    }
  });
}

export const MARKDOWN: MarkdownOptions = {
  // Text such as `<name>` would otherwise be read as a Vue component.
  html: false,
  attrs: { disable: true },
  anchor: { slugify: slug },
  config: (md) => void md.use(keepProse).use(translateLinks).use(labelCells),
};
