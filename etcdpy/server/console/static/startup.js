// Explains why the console did not start. main.js removes the message when it does.
//
// This is a classic script with old syntax, so that it runs where the modules do not: browsers
// request it without an Origin header, which the member rejects if a proxy has rewritten Host.

(function () {
  var hasFailed = false;

  function show(reason) {
    var box = document.getElementById("startup");
    if (!box) return;
    box.className = "card startup has-failed";
    box.setAttribute("role", "alert");
    box.querySelector("h1").textContent = "The console could not start";
    box.querySelector("p").textContent = reason;
  }

  /** A script's error event has no details. The member rejects any POST for the same reason. */
  function findRejection() {
    return fetch("api/session", { method: "POST", headers: { "X-Etcdpy-Console": "1" } })
      .then(function (response) {
        var isText = /^text\/plain/.test(response.headers.get("Content-Type"));
        return isText && (response.status === 403 || response.status === 421) ? response.text() : "";
      })
      .catch(function () {
        return "";
      });
  }

  function onError(event) {
    var source = event.target.src;
    if (hasFailed || !(source || event.message)) return;
    if (!document.getElementById("startup")) return;
    hasFailed = true;
    var fallback = source
      ? source + " or a file that it needs could not be loaded. Reload the page." +
        " A reverse proxy must forward every path below /ui/."
      : event.message + ". The console needs a browser from mid-2024 or later.";
    findRejection().then(function (rejection) {
      show(rejection || fallback);
    });
  }

  window.addEventListener("error", onError, true); // a failed load does not bubble
})();
