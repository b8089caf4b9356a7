#!/bin/sh
# Compiles the worker against the project's classes and dependencies, which the gate's `build` has listed for each module.
set -eu
out=lock-test/build
rm -rf "$out/classes"
mkdir -p "$out/classes"
modules=$(find . -name fencepost.classpath | sort | while read -r list; do printf ':%s/classes:%s' "${list%/*}" "$(cat "$list")"; done)
printf -- '-cp "%s"\n' "$out/classes$modules" >"$out/class-path"
find lock-test -name '*.java' -exec javac -proc:none -encoding UTF-8 "@$out/class-path" -d "$out/classes" {} +
# A test starts many processes, and these flags make each cheaper.
echo '-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Xms16m' | cat - "$out/class-path" >"$out/java-options"
