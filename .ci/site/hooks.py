"""MkDocs hooks that build the site from the Markdown files where they are in the repository."""

import os
import posixpath
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[2]
INDEX = "docs/README.md"
CONTENT = ("*.md", "localstack/README.md", "docs/**/*.md", "docs/**/*.png")
PAGE_LINK = re.compile(r"\[([^]]+)\]\(([^):#]+\.md)\)")
LINK_PATH = re.compile(r"(?<=\]\()[^):#\s]+(?=[#)])")


def resolve(page: str, link: str) -> str:
    """Return the path in the repository that a relative link on a page names."""
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), link))


def on_config(config: MkDocsConfig) -> None:
    """Make each section of the index a section of the navigation. A page's first link places it."""
    config.nav = [{"Overview": "README.md"}, {"Contents": INDEX}, {"Conformance report": "report/index.html"}]
    placed = {"README.md", INDEX}
    for section in (ROOT / INDEX).read_text(encoding="utf-8").split("\n## ")[1:]:
        entries = []
        for title, link in PAGE_LINK.findall(section):
            if (path := resolve(INDEX, link)) not in placed:
                placed.add(path)
                entries.append({title: path})
        if entries:
            config.nav.append({section.splitlines()[0]: entries})


def on_files(files: Files, config: MkDocsConfig) -> None:
    """Add the pages, their images and the conformance report."""
    sources = {path.relative_to(ROOT).as_posix(): path for pattern in CONTENT for path in ROOT.glob(pattern)}
    for name in ("index.html", "report.json"):
        sources[f"report/{name}"] = Path(os.environ["REPORT"], name).resolve()
    for uri, path in sorted(sources.items()):
        files.append(File.generated(config, uri, abs_src_path=str(path)))


def on_page_markdown(markdown: str, page: Page, config: MkDocsConfig, files: Files) -> str:
    """Point links to a folder at its README, and links to source files at the repository."""

    def rewrite(link: re.Match[str]) -> str:
        path = resolve(page.file.src_uri, link[0])
        if f"{path}/README.md" in files.src_uris:
            return posixpath.join(link[0], "README.md")
        if path not in files.src_uris and (ROOT / path).exists():
            return f"{config.extra['source_url']}/{path}"
        return link[0]

    # Text in a comment that begins with "site:" is hidden in the repository, and shown here.
    markdown = re.sub(r"<!-- site: (.*?) -->", r"\1", markdown)
    return LINK_PATH.sub(rewrite, markdown)
