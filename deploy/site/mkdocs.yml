# The configuration of make site. hooks.py adds the navigation.
site_name: Pontoon
site_description: The manual of Pontoon, a highly available container registry
site_url: !ENV [SITE_URL, ""]
docs_dir: ../docs
site_dir: ../../bin/site
use_directory_urls: false # relative links then mean the same as in the repository
strict: true
hooks: [hooks.py]
plugins:
  - search: {separator: '[\s\-:/=,;@()\[\]{}]+'}

theme:
  name: material
  custom_dir: theme
  font: false # the default fonts are on another host
  logo: logo.svg
  favicon: logo.svg
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: {icon: material/weather-night, name: Switch to dark mode}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: {icon: material/weather-sunny, name: Switch to light mode}
extra_css: [site.css]
extra_javascript: [site.js]

# With repo_url, the theme would query GitHub's API from each page.
copyright: <a href="https://github.com/pontoon-registry/pontoon">Source code</a>, under the Apache License 2.0
extra:
  source_url: https://github.com/pontoon-registry/pontoon/blob/main/
