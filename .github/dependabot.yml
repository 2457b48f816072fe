version: 2
updates:
  - package-ecosystem: cargo
    directory: /
    schedule: {interval: monthly}
    groups:
      crates: {patterns: ["*"], update-types: [minor, patch]}
  - package-ecosystem: npm
    directory: /cli/ui
    schedule: {interval: monthly}
  - package-ecosystem: github-actions
    directory: /
    schedule: {interval: monthly}
