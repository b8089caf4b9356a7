#!/usr/bin/env bash
# Installs a published program, and tests it with `fencepost test --app`:
#
#   run.sh NAME [OPTION…]
#
# NAME is one of the functions below whose names begin with `try_`. The options go to Fencepost, and FENCEPOST may
# name its binary. The program is kept in target/gallery/applications/NAME, which is also the test's current folder.
set -euo pipefail
inputs=$(dirname "$(realpath "$0")")
name=${1:-}
options=("${@:2}")

postgres_url='postgres://postgres@127.0.0.1:5432/postgres?sslmode=disable'
create='create table accounts (name varchar(40) not null, cents int not null);'
insert="insert into accounts values ('ann', 100);"
# These options shorten the start of each copy.
java=(java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp './*:.')

run_test() { exec "${FENCEPOST:-fencepost}" test --app "${options[@]}" "$@"; }

install_npm() { [ -d node_modules ] || npm install --prefix . --silent --no-audit --no-fund --ignore-scripts "$@"; }
install_pip() { [ -e installed ] || { python3 -m venv venv && venv/bin/pip install --quiet "$@" && touch installed; }; }

# install_java CLASS GROUP:ARTIFACT:VERSION…
install_java() {
    local coordinates
    [ ! -e "$1.class" ] || return 0
    for coordinates in "${@:2}"; do
        mvn --quiet dependency:copy -Dartifact="$coordinates" -DoutputDirectory=.
    done
    javac -cp './*' -d . "$inputs/$1.java"
}

# write_migrations FILE TEXT FILE TEXT
write_migrations() {
    mkdir -p migrations
    echo "$2" >"migrations/$1"
    echo "$4" >"migrations/$3"
}

# run_knex SYSTEM DRIVER VERSION
run_knex() {
    install_npm knex@3.3.0 "$2@$3"
    write_migrations \
        1_accounts.js "exports.up = (knex) => knex.raw(\"$create\"); exports.down = () => {};" \
        2_seed.js "exports.up = (knex) => knex.raw(\"$insert\"); exports.down = () => {};"
    cp "$inputs/knex.cjs" .
    run_test --system "$1" -- node knex.cjs "$2"
}

# run_golang_migrate SECOND_MIGRATION
run_golang_migrate() {
    [ -e migrate ] || GOBIN=$PWD go install -tags postgres github.com/golang-migrate/migrate/v4/cmd/migrate@v4.20.1
    write_migrations 1_accounts.up.sql "$create" 2_more.up.sql "$1"
    run_test --system postgres -- ./migrate -path migrations -database "$postgres_url" up
}

try_knex() { run_knex postgres pg 8.23.1; }
try_knex-mysql() { run_knex mysql mysql2 3.27.0; }
try_golang-migrate() { run_golang_migrate "$insert"; }
try_golang-migrate-index() { run_golang_migrate 'create index concurrently accounts_name on accounts (name);'; }

try_node-pg-migrate() {
    install_npm node-pg-migrate@9.0.1 pg@8.23.1
    write_migrations 1700000000001_accounts.sql "$create" 1700000000002_seed.sql "$insert"
    run_test --system postgres -- node node_modules/.bin/node-pg-migrate up
}

try_migrate-mongo() {
    install_npm migrate-mongo@14.0.7 mongodb@7.10.1
    mkdir -p migrations
    echo 'exports.up = (db) => db.collection("accounts").insertOne({ name: "ann", cents: 100 });' >migrations/1-seed.js
    run_test --system mongodb -- node node_modules/.bin/migrate-mongo up --file "$inputs/migrate-mongo.cjs"
}

try_yoyo() {
    install_pip yoyo-migrations==9.0.0 'psycopg[binary]'
    write_migrations 1_accounts.sql "$create" 2_seed.sql "$insert"
    run_test --system postgres -- venv/bin/yoyo apply --batch --no-config-file \
        --database postgresql+psycopg://postgres@127.0.0.1:5432/postgres migrations
}

try_flyway() {
    install_java Migrate org.flywaydb:flyway-{core,mysql}:13.13.0 org.mariadb.jdbc:mariadb-java-client:3.5.11
    write_migrations V1__accounts.sql "$create" V2__seed.sql "$insert"
    run_test --system mariadb -- "${java[@]}" Migrate
}

try_terraform() {
    [ -d env ] || micromamba create --quiet --yes --prefix "$PWD/env" --channel conda-forge terraform=1.15.5
    cp "$inputs/main.tf" .
    run_test --system postgres --env "PG_CONN_STR=$postgres_url" --env 'CLOUD_URL=http://{calls_addr}' \
        --env TF_DATA_DIR=/tmp/terraform --env CHECKPOINT_DISABLE=1 \
        -- sh -c 'env/bin/terraform init -input=false && exec env/bin/terraform apply -auto-approve -input=false'
}

try_shedlock() {
    install_java Billing net.javacrumbs.shedlock:shedlock-{core,provider-jdbc,provider-jdbc-internal}:6.9.2 \
        org.slf4j:slf4j-{api,nop}:2.0.20 org.postgresql:postgresql:42.7.15
    cp "$inputs/billing.sql" .
    run_test --daemon --system postgres --setup 'psql -qf billing.sql' --env 'MAIL_URL=http://{calls_addr}' \
        -- "${java[@]}" Billing
}

try_rq-scheduler() {
    install_pip rq-scheduler==0.14.0 rq==3.1.0
    cp "$inputs/rq_jobs.py" .
    run_test --system valkey --setup 'venv/bin/python rq_jobs.py' -- venv/bin/rqscheduler --burst
}

try_redbeat() {
    install_pip celery-redbeat==2.4.2 celery==5.7.0 packaging
    cp "$inputs/beat.py" .
    run_test --daemon --system redis --setup 'venv/bin/python beat.py' -- venv/bin/celery --app beat beat
}

try_etcdctl() {
    # shellcheck disable=SC2016
    run_test --system etcd -- etcdctl lock job -- \
        sh -c 'count=$(etcdctl get --print-value-only count) && etcdctl put count $((count + 1))'
}

try_kube-controller-manager() {
    cp "$inputs/replica_set.sh" .
    # shellcheck disable=SC2016
    run_test --daemon --system kubernetes --setup 'sh replica_set.sh create' --check 'sh replica_set.sh check' \
        -- sh -c 'exec kube-controller-manager --kubeconfig="$KUBECONFIG" --secure-port=0 --controllers=replicaset'
}

if ! declare -F "try_$name" >/dev/null; then
    echo "Name one of these programs: $(compgen -A function try_ | cut -c5- | xargs)" >&2
    exit 2
fi
folder=$inputs/../../../../target/gallery/applications/$name
mkdir -p "$folder"
cd "$folder"
"try_$name"
