"""MkDocs hooks that build the manual from pages that are written for GitHub.

Pages are rendered with a CommonMark parser, because MkDocs' own parser nests lists and code blocks differently.
Each warning fails the build.
"""

import html
import json
import logging
import os
import re
from pathlib import Path
from urllib.parse import unquote, urlsplit

import pygments
from markdown.extensions.toc import nest_toc_tokens
from markdown_it import MarkdownIt
from mkdocs.structure.files import File
from mkdocs.structure.toc import get_toc
from mkdocs.utils import copy_file
from pygments.formatters import HtmlFormatter
from pygments.lexers import get_lexer_by_name
from pygments.util import ClassNotFound

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "deploy/docs"
ASSETS = [ROOT / "bin/mermaid.tiny.js", ROOT / "api/console/static/logo.svg"]

log = logging.getLogger("mkdocs.hooks")
parser = MarkdownIt("commonmark").enable(["table", "strikethrough"])
parsed = {}


def parse(path):
    """Returns the tokens and the headings of a Markdown file. Headings get the same anchors as on GitHub."""
    if path not in parsed:
        tokens = parser.parse(path.read_text(encoding="utf-8"))
        headings = {}
        for token, inline in zip(tokens, tokens[1:]):
            if token.type != "heading_open":
                continue
            title = plain_text(inline.children)
            slug = re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-")
            anchor, repeats = slug, 0
            while anchor in headings:
                repeats += 1
                anchor = f"{slug}-{repeats}"
            token.attrs["id"] = anchor
            headings[anchor] = {"id": anchor, "name": html.escape(title), "level": int(token.tag[1])}
        parsed[path] = tokens, headings
    return parsed[path]


def plain_text(tokens):
    return "".join(token.content for token in tokens if token.type in ("text", "code_inline"))


def index_entries(index):
    """Yields the level and title of each heading of an index, and the path and text of each link to a page in its lists."""
    tokens, _ = parse(index)
    for opening, inline in zip(tokens, tokens[1:]):
        if opening.type == "heading_open":
            yield int(opening.tag[1]), None, plain_text(inline.children)
        elif inline.type == "inline" and opening.level > 0:
            for i, token in enumerate(inline.children):
                if token.type == "link_open":
                    start, path = i, (index.parent / token.attrs["href"]).resolve()
                elif token.type == "link_close" and path.suffix == ".md" and path.is_file() and DOCS in path.parents:
                    yield None, path, plain_text(inline.children[start:i])


def on_config(config):
    """Derives the navigation from the manual's index. A folder's README.md adds the pages that only it lists."""
    parsed.clear()
    index = DOCS / "README.md"
    entries = list(index_entries(index))
    indexed = {path for _, path, _ in entries}
    missing = set(DOCS.rglob("*.md"))

    def item(path, title):
        missing.discard(path)
        return {html.escape(title[:1].upper() + title[1:], quote=False): str(path.relative_to(DOCS))}

    sections = [[item(index, "Overview")]]
    for level, path, title in entries:
        if level and level > 1:
            section = []
            del sections[level - 1:]
            sections[-1].append({title: section})
            sections.append(section)
        elif path in missing:
            nested = index_entries(path) if path.name == "README.md" else []
            children = [item(child, text) for _, child, text in nested if child in missing - indexed]
            sections[-1].append({title: [item(path, title), *children]} if children else item(path, title))
    for path in sorted(missing):
        log.warning("%s: add the page to %s", path.relative_to(ROOT), index.relative_to(ROOT))
    config["nav"] = sections[0]


def on_files(files, config):
    for path in ASSETS:
        files.append(File(path.name, str(path.parent), config["site_dir"], False))


def resolve_link(link, source, config, files):
    """Checks a link of the page source, and returns its address on the site."""
    url = urlsplit(link)
    if url.scheme or url.netloc:
        return link
    target = (source.parent / unquote(url.path)).resolve() if url.path else source
    if target.is_relative_to(DOCS) and target.is_dir():
        target /= "README.md"
    if not target.is_relative_to(ROOT) or not target.exists():
        log.warning("%s: broken link %s", source.relative_to(ROOT), link)
        return link
    if url.fragment and target.suffix == ".md" and unquote(url.fragment) not in parse(target)[1]:
        log.warning("%s: broken anchor %s", source.relative_to(ROOT), link)

    fragment = "#" + url.fragment if url.fragment else ""
    if target.is_relative_to(DOCS):
        address = files.get_file_from_path(str(target.relative_to(DOCS))).dest_uri
    elif target.is_relative_to(ROOT / "deploy") and target.is_file() and target.suffix != ".md":
        # The guides need these example files. With .txt, a browser displays them instead of downloading them.
        address = f"{target.relative_to(ROOT)}.txt"
        copy_file(str(target), os.path.join(config["site_dir"], address))
    else:
        return f"{config['extra']['source_url']}{target.relative_to(ROOT)}{fragment}"
    return os.path.relpath(DOCS / address, source.parent) + fragment


def render_fence(tokens, i, options, env):
    code, language = tokens[i].content, tokens[i].info.partition(" ")[0]
    if language == "mermaid":
        # site.js draws it. For the class "mermaid", the theme would load a script from another host.
        return f'<div class="diagram">{html.escape(code)}</div>\n'
    try:
        lexer = get_lexer_by_name(language)
    except ClassNotFound:
        lexer = get_lexer_by_name("text")
    return pygments.highlight(code, lexer, HtmlFormatter(wrapcode=True))


parser.renderer.rules["fence"] = render_fence


def on_page_markdown(markdown, **_):
    """Leaves nothing for MkDocs' own parser."""
    return ""


def on_page_content(content, page, config, files):
    source = DOCS / page.file.src_uri
    tokens, headings = parse(source)
    for block in tokens:
        for token in block.children or []:
            if token.type == "image" and urlsplit(token.attrs["src"]).netloc:
                log.warning("%s: the image %s is on another host", source.relative_to(ROOT), token.attrs["src"])
            for name in token.attrs.keys() & {"href", "src"}:
                token.attrs[name] = resolve_link(token.attrs[name], source, config, files)
    page.toc = get_toc(nest_toc_tokens(list(headings.values())))
    # Markdown cannot express that the corner of a table is not a header.
    return parser.renderer.render(tokens, parser.options, {}).replace("<th></th>", "<td></td>")


def on_post_build(config):
    """Indexes the API reference as one page. Its many headings would otherwise rank above the guides in most searches."""
    path = Path(config["site_dir"], "search/search_index.json")
    index = json.loads(path.read_bytes())
    index["docs"] = [entry for entry in index["docs"] if not entry["location"].startswith("reference/api.html#")]
    path.write_text(json.dumps(index))
