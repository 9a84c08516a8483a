// Adapts the theme's search to flags, YAML and error messages. It must run before the theme's script.
(() => {
  // Index stop words too, because they occur in names such as --from-replica.
  const element = document.getElementById("__config");
  const config = JSON.parse(element.textContent);
  config.translations["search.config.pipeline"] = "trimmer";
  element.textContent = JSON.stringify(config);

  // In the syntax of the search library, "-" and ":" are operators, and "+" marks a required word.
  function transform(query) {
    const groups = query.match(/"[^"]+"|\S+/g) ?? [];
    return groups.flatMap(group => {
      const words = group.match(/\w+([.']\w+)*/g) ?? [];
      // A longer query may be an error message, with names and addresses that no page contains.
      const required = groups.length === 1 || group.includes(" ");
      return words.map(word => required ? `+${word}` : word);
    }).join(" ");
  }
  window.__search = {transform};

  // The theme listens only for keys, and would ignore text that is pasted with the mouse.
  const input = document.querySelector("[name=query]");
  input.addEventListener("input", () => input.dispatchEvent(new Event("keyup")));
})();
