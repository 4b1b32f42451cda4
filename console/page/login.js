// The login page. It keeps the address after `#`, so that a link leads to its view after the login.

import { session } from "./lib/api.js";
import { attribute, text } from "./lib/dom.js";

const form = /** @type {HTMLFormElement} */ (document.getElementById("login"));
const theme = localStorage.getItem("anabranch-theme");
const enter = () => location.replace(`/${location.hash}`);

attribute(document.documentElement, "data-theme", theme === "auto" ? null : theme);

form.addEventListener("submit", (event) => {
  event.preventDefault();
  const fields = new FormData(form);
  session.logIn(fields.get("user"), fields.get("password")).then(enter, (error) => {
    text(document.getElementById("problem"), error.message);
  });
});

// A link on another site arrives without the cookie.
if (await session.user()) enter();
