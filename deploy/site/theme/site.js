// Draws the Mermaid diagrams, and adds the accessibility attributes that the theme lacks.
(() => {
  const all = selector => [...document.querySelectorAll(selector)];
  const base = document.currentScript.src;

  // The theme provides document$, and has wrapped the tables when this subscriber runs.
  document$.subscribe(() => {
    document.querySelector(".md-search").ariaLabel = "Search";
    for (const scrollable of all("pre, .md-typeset__scrollwrap, .md-search__scrollwrap")) scrollable.tabIndex = 0;
    // Each level of a menu would be a landmark, and their names repeat.
    for (const nested of all(".md-nav .md-nav")) {
      nested.removeAttribute("aria-label");
      nested.role = "none";
    }
    for (const section of all(".md-nav__link[for]")) {
      section.tabIndex = 0;
      section.onkeydown = event => {
        if (event.key === "Enter") section.click();
      };
    }
    for (const overlay of all(".md-overlay")) overlay.ariaHidden = "true";
  });

  const diagrams = all(".diagram").map(element => ({element, source: element.textContent}));
  if (diagrams.length === 0) return;

  let drawn = 0;
  async function draw() {
    mermaid.initialize({startOnLoad: false, theme: document.body.dataset.mdColorScheme === "slate" ? "dark" : "neutral"});
    for (const {element, source} of diagrams) {
      drawn++;
      const {svg} = await mermaid.render(`diagram-${drawn}`, source);
      element.innerHTML = svg;
    }
  }

  // Mermaid is large, so only pages with a diagram load it.
  const script = document.createElement("script");
  script.src = new URL("mermaid.tiny.js", base);
  script.onload = () => {
    new MutationObserver(draw).observe(document.body, {attributeFilter: ["data-md-color-scheme"]});
    draw();
  };
  document.head.append(script);
})();
