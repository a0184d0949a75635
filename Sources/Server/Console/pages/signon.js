// The login through an identity provider: the authorization code flow with PKCE (RFC 7636).

import { toBase64 } from "./bytes.js";
import { call, session } from "./gateway.js";
import { element } from "./dom.js";

/** What this tab must remember while it shows the provider's page. */
const storageName = "moonraft-sign-on";
const redirectURI = location.origin + location.pathname;

const base64URL = (bytes) => toBase64(bytes).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
const randomText = () => base64URL(crypto.getRandomValues(new Uint8Array(32)));

/** A button for each provider of the cluster. `report` gets the message if its login cannot begin. */
export async function providerButtons(report) {
  const { providers = [] } = await call("signon/providers").catch(() => ({}));
  return providers.map((provider) => {
    const button = element("button", { type: "button", class: "primary" }, `Sign in with ${provider.issuer.replace(/^https?:\/\//, "")}`);
    button.addEventListener("click", () => begin(provider).catch((error) => report(error.message)));
    return button;
  });
}

async function begin({ issuer, authorization_url: url }) {
  if (!isSecureContext) throw new Error("To sign in this way, open the console with https://, or on localhost.");
  if (!/^https?:\/\//.test(url)) throw new Error("This member knows no login page of the provider; see its log.");
  const [state, nonce, verifier] = [randomText(), randomText(), randomText()];
  const digest = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(verifier));
  sessionStorage.setItem(storageName, JSON.stringify({ issuer, state, nonce, verifier, view: location.hash }));
  const query = new URLSearchParams({ redirect_uri: redirectURI, state, nonce, code_challenge: base64URL(new Uint8Array(digest)) });
  location.assign(`${url}&${query}`);
}

/** Begins a session if a provider has sent the browser back to this page. */
export async function finishSignOn() {
  const query = new URLSearchParams(location.search);
  if (!query.has("code") && !query.has("error")) return;
  const { issuer, state, nonce, verifier, view = "" } = JSON.parse(sessionStorage.getItem(storageName) ?? "{}");
  sessionStorage.removeItem(storageName);
  history.replaceState(null, "", location.pathname + view);
  // Not every provider returns the state with an error.
  if (state && query.has("error")) throw rejection(Object.fromEntries(query));
  // Otherwise a link could sign the user in as somebody else.
  if (query.get("state") !== state) throw new Error("This tab has not begun that login. Please sign in again.");
  const code = { code: query.get("code"), code_verifier: verifier, redirect_uri: redirectURI, nonce };
  const response = await call("signon/exchange", { issuer, authorization_code: code });
  if (response.error) throw rejection(response);
  session.begin(undefined, { token: response.id_token });
  const { user } = await call("signon/whoami").catch((error) => {
    throw error.needsLogin ? new Error("The cluster does not accept the provider's token; the member's log says why.") : error;
  });
  session.begin(user, { token: response.id_token, issuer, refreshToken: response.refresh_token });
}

function rejection({ error, error_description: description }) {
  return new Error(`The login has failed: ${description ?? error}`);
}
