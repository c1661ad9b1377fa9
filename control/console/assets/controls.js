// The rule of core/base/controls, for text that does not come in a page of the server.

const controls = /(?!\t|\n|\r\n)[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}]/gu;
const named = { "\x07": "\\a", "\b": "\\b", "\v": "\\v", "\f": "\\f", "\r": "\\r" };

// escapeControls replaces control characters and bidirectional controls with escapes such as \x1b and \u202e.
// Tabs and line ends (LF and CRLF) stay.
export const escapeControls = (text) => text.replace(controls, escapeOne);

function escapeOne(character) {
  if (character in named) return named[character];
  const code = character.charCodeAt(0);
  const [prefix, digits] = code < 0x80 ? ["\\x", 2] : ["\\u", 4];
  return prefix + code.toString(16).padStart(digits, "0");
}
