/** Escapes user-supplied text for display, so that no character is invisible and different bytes are written differently. */
import { printable } from '../../base/printable.ts';

/** The characters that `printable` leaves unchanged although they are invisible, or writes like an invalid byte. */
const HIDDEN = String.raw`[\p{Cf}\p{Default_Ignorable_Code_Point}\u0080-\u009f]`;
const HAS_HIDDEN = new RegExp(HIDDEN, 'v');
/** An emoji is matched first, because it may contain joiners, variation selectors and tags. */
const EMOJI_OR_HIDDEN = new RegExp(String.raw`(\p{RGI_Emoji})|${HIDDEN}`, 'gv');

/**
 * Doubles backslashes, and escapes control characters, invalid bytes, and invisible characters that are not part of an
 * emoji. `\xNN` is always one byte, and `\uNNNN` or `\u{NNNNN}` is one character. `resolveEscapes` is the inverse.
 * @example escapeText('a\u200b\n') === 'a\\u200b\\n'
 */
export function escapeText(text: string): string {
  if (!HAS_HIDDEN.test(text)) return printable(text, 'exact');
  let escaped = '';
  let end = 0;
  for (const { 0: match, 1: emoji, index } of text.matchAll(EMOJI_OR_HIDDEN)) {
    escaped += printable(text.slice(end, index), 'exact') + (emoji ?? escapeCharacter(match));
    end = index + match.length;
  }
  return escaped + printable(text.slice(end), 'exact');
}

function escapeCharacter(character: string): string {
  const hex = (character.codePointAt(0) as number).toString(16).padStart(4, '0');
  return hex.length === 4 ? `\\u${hex}` : `\\u{${hex}}`;
}
