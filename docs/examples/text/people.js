// Who has a document open. States come from other clients, so they are checked, and names are only ever assigned as text.
const colors = ["#b3261e", "#9a4d00", "#1a7340", "#00707a", "#3557d4", "#7a3dc2", "#b02a78"];
const moods = ["Brave", "Calm", "Eager", "Gentle", "Happy", "Keen", "Lively", "Merry", "Quick", "Witty"];
const animals = ["Badger", "Crane", "Dolphin", "Fox", "Heron", "Lynx", "Otter", "Panda", "Robin", "Wolf"];

/** The most avatars. The last one stands for all further people. */
const maxShown = 4;

/** @param {string[]} choices */
const pick = (choices) => choices[Math.floor(Math.random() * choices.length)];

/** With accounts, this would be the user. The editor's binding takes the label and color of a cursor from it. */
let user = { name: `${pick(moods)} ${pick(animals)}`, color: pick(colors) };

/**
 * Shows this tab to the others, and everybody in a list. Returns a function that ends both.
 * @param {import("y-protocols/awareness").Awareness} awareness
 * @param {HTMLElement} list
 */
export function enter(awareness, list) {
  const draw = () => {
    const others = [...awareness.getStates()].filter(([client, state]) => client !== awareness.clientID && typeof state.user?.name === "string");
    // Of two with the same color, the one with the higher ID takes a free one, so that they do not both change.
    const free = colors.filter((color) => others.every(([, state]) => state.user.color !== color));
    if (free.length > 0 && others.some(([client, state]) => client < awareness.clientID && state.user.color === user.color)) {
      user = { ...user, color: pick(free) };
      return awareness.setLocalStateField("user", user); // which draws again
    }
    const people = [{ ...user, name: `${user.name} (you)` }, ...others.map(([, state]) => state.user)];
    const more = people.length > maxShown ? people.splice(maxShown - 1) : [];
    const avatars = people.map(({ name, color }) => avatar(initials(name), name, color));
    if (more.length > 0) avatars.push(avatar(`+${more.length}`, more.map(({ name }) => name).join(", ")));
    // Each move of a cursor is a change, and replacing an avatar would close its tooltip.
    if (avatars.length !== list.children.length || avatars.some((item, i) => !item.isEqualNode(list.children[i]))) list.replaceChildren(...avatars);
  };
  awareness.on("change", draw);
  awareness.setLocalState({ user });
  return () => {
    awareness.off("change", draw);
    awareness.setLocalState(null);
  };
}

/** @param {string} name */
const initials = (name) => name.split(" ", 2).map(([first]) => first).join("");

/**
 * @param {string} text
 * @param {string} label
 * @param {string} [color]
 */
function avatar(text, label, color = "") {
  const item = Object.assign(document.createElement("li"), { textContent: text, title: label, ariaLabel: label });
  item.style.backgroundColor = color;
  return item;
}
