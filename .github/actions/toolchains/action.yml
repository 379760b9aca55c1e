name: Install the toolchains
description: Puts the versions that CONTRIBUTING.md names first on PATH. The runners' own are older.

runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
        generate-run-shell: false
    - shell: bash
      run: |
        tools=$RUNNER_TEMP/toolchains
        micromamba create --yes --quiet --prefix "$tools" --override-channels --channel conda-forge \
          "python=$(cat .python-version)" gcc=16 gxx=16 nodejs=26 openjdk=25
        echo "$tools/bin" >>"$GITHUB_PATH"
        echo "JAVA_HOME=$tools/lib/jvm" >>"$GITHUB_ENV"

        # conda-forge lacks this version of Maven.
        maven=3.10.3
        curl -fsSL "https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/$maven/apache-maven-$maven-bin.tar.gz" |
          tar -xz -C "$RUNNER_TEMP"
        echo "$RUNNER_TEMP/apache-maven-$maven/bin" >>"$GITHUB_PATH"

        rustup toolchain install
