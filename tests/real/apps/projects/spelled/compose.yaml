# Names that no unit can have. Two of them differ only in such a character.
x-base: &base {image: "argosy.test/musl:1", init: true, restart: always, command: [sh, -c, "echo started; exec sleep 99999"]}
services:
  shop_web: {<<: *base}
  db_old: {<<: *base, environment: {WHO: db_old}}
  db-old: {<<: *base, environment: {WHO: db-old}}
