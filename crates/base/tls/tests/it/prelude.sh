# Functions for the scripts of the tests. All passphrases are "secret".
set -euo pipefail
umask 077
# OpenSSL would otherwise parse the system's trust store for each certificate that it signs.
export SSL_CERT_FILE=/dev/null
P256='ec -pkeyopt ec_paramgen_curve:P-256'

# authority NAME KEY_TYPE [OPTION...]
authority() {
    openssl req -x509 -nodes -days 90 -subj "/CN=$1" -keyout "$1.key" -out "$1.crt" -newkey "${@:2}"
}

# issue [OPTION...]: writes "crt" for "key". CA, SUBJECT and EXTENSIONS replace the defaults.
issue() {
    openssl req -new -utf8 -key key -subj "${SUBJECT-/CN=node}" -out request ${REQUEST-}
    echo -e "${EXTENSIONS-subjectAltName=DNS:node}" > extensions
    openssl x509 -req -in request -CA "${CA-ca}.crt" -CAkey "${CA-ca}.key" -days 90 -extfile extensions -out crt "$@"
}

# new_key ALGORITHM [OPTION...]: writes "key" and its "crt".
new_key() {
    openssl genpkey -out key -algorithm "$@"
    issue
}

# with_intermediate: writes "leaf", which "middle.crt" has signed.
with_intermediate() {
    authority middle $P256 -CA ca.crt -CAkey ca.key
    CA=middle issue -out leaf
}

# edit FILE COMMAND...: replaces a file by the output of a command that reads it.
edit() {
    "${@:2}" < "$1" > edited
    mv edited "$1"
}

openssl() {
    case $1 in
        pkey | pkcs12) command openssl "$@" -passin pass:secret ;;
        *) command openssl "$@" ;;
    esac
}

keytool() {
    local passwords='-storepass secret'
    [ "$1" != -importkeystore ] || passwords='-srcstorepass secret -deststorepass secret'
    command keytool -J-XX:TieredStopAtLevel=1 "$@" -noprompt $passwords
}
