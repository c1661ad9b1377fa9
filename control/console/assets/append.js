import { escapeControls } from "./controls.js";

// A box that appends what is written in it to a stream.
customElements.define("append-box", class extends HTMLElement {
  connectedCallback() {
    this.form = this.querySelector("form");
    this.text = this.querySelector("textarea");
    this.status = this.querySelector("[role=status]");
    this.button = this.querySelector("button");
    this.form.addEventListener("submit", (event) => {
      event.preventDefault();
      this.send();
    });
    this.text.addEventListener("keydown", (event) => {
      if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) this.form.requestSubmit();
    });
  }

  async send() {
    if (this.button.disabled) return;
    this.button.disabled = true;
    const problem = await this.append(this.text.value);
    this.button.disabled = false;
    this.say(problem ?? "Appended", problem);
    if (!problem) this.text.value = "";
    this.text.focus();
  }

  // append returns what went wrong, if something did.
  async append(body) {
    try {
      const headers = { "Content-Type": this.dataset.type };
      const response = await fetch(this.dataset.url, { method: "POST", headers, body });
      if (response.ok) return undefined;
      const problem = await response.json().catch(() => ({}));
      return problem.detail ?? `The server refuses this: ${response.status}`;
    } catch {
      return "No answer. Look whether the message has come before you send it again.";
    }
  }

  say(text, failed) {
    this.status.textContent = escapeControls(text);
    this.status.classList.toggle("error", Boolean(failed));
  }
});
