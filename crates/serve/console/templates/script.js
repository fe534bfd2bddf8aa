// Ticks all jobs of a page with one box. Without this script the box is hidden.
for (const all of document.querySelectorAll("[data-all]")) {
  all.hidden = false;
  all.addEventListener("change", () => {
    for (const box of document.getElementsByName(all.dataset.all)) box.checked = all.checked;
  });
}

// Adds the local time to absolute times.
for (const element of document.querySelectorAll('[title$=" UTC"]')) {
  const date = new Date(element.title.replace(" UTC", "Z").replace(" ", "T"));
  if (date.getTimezoneOffset()) element.title = date.toLocaleString() + "\n" + element.title;
}

// Loads a live page again while nobody uses it. It first asks for the icon, so that the page stays when the server
// has gone.
const seconds = 5;
if ("live" in document.body.dataset) {
  const button = document.createElement("button");
  const show = () => {
    const isLive = sessionStorage.getItem("live") !== "no";
    button.setAttribute("aria-pressed", isLive);
    button.textContent = isLive ? "Live" : "Not live";
    return isLive;
  };
  button.className = "quiet live";
  button.title = "Refresh this page every " + seconds + " seconds";
  button.addEventListener("click", () => {
    sessionStorage.setItem("live", show() ? "no" : "yes");
    show();
  });
  document.querySelector(".who").prepend(button);
  show();
  setInterval(() => {
    const isElsewhere = ![document.body, button].includes(document.activeElement);
    const isUsed = document.hidden || isElsewhere || !getSelection().isCollapsed;
    if (!show() || isUsed) return;
    const probe = new Image();
    probe.onload = () => location.reload();
    probe.onerror = () => { document.getElementById("gone").hidden = false; };
    probe.src = "/icon.svg?" + performance.now();
  }, seconds * 1000);
}
