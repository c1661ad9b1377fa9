# The settings of Zensical. stage.py appends the navigation, which it reads from docs/README.md.
site_name: Ursula
site_description: A distributed server for the Durable Streams Protocol
docs_dir: pages
site_dir: html
theme:
  font: false # system fonts: the site loads nothing from other hosts
  logo: assets/icon.svg
  favicon: assets/icon.svg
  features:
    - content.code.copy
    - navigation.footer
    - navigation.sections
    - navigation.tabs
    - search.highlight
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
extra_css:
  - assets/site.css
extra_javascript:
  - assets/mermaid.min.js
# Only what GitHub renders too, with GitHub's anchors.
markdown_extensions:
  - tables
  - toc:
      permalink: true
      toc_depth: 3
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } }
  - pymdownx.highlight
  - pymdownx.magiclink
  - pymdownx.superfences:
      custom_fences:
        - { name: mermaid, class: mermaid }
