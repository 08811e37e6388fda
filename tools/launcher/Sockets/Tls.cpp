//===- Tls.cpp - TLS with a shared key ------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Sockets/Tls.h"
#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <openssl/err.h>
#include <openssl/hmac.h>
#include <openssl/rand.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <sys/socket.h>

namespace partita::net {

/// Only a lack of memory or a broken installation makes these calls fail, and
/// going on would leave a key or a setting unset.
template <typename Result> static Result required(Result result) {
  if (!result) {
    std::fputs("partita: error: OpenSSL cannot set up TLS 1.3\n", stderr);
    ERR_print_errors_fp(stderr);
    std::_Exit(EXIT_FAILURE);
  }
  return result;
}

Key Key::derive(std::string_view secret, std::string_view purpose) {
  Key key;
  required(HMAC(EVP_sha256(), secret.data(), int(secret.size()),
                reinterpret_cast<const unsigned char *>(purpose.data()),
                purpose.size(), key.bytes.data(), nullptr));
  return key;
}

std::string randomSecret() {
  std::array<unsigned char, 32> bytes = {};
  required(RAND_bytes(bytes.data(), bytes.size()) == 1);
  std::array<char, 2 * bytes.size() + 1> text = {};
  required(OPENSSL_buf2hexstr_ex(text.data(), text.size(), nullptr,
                                 bytes.data(), bytes.size(), /*sep=*/0));
  return text.data();
}

struct Tls::Callbacks {
  static Tls &ownerOf(SSL *ssl) {
    return *static_cast<Tls *>(SSL_get_app_data(ssl));
  }
  static int socketOf(BIO *bio) {
    return static_cast<Tls *>(BIO_get_data(bio))->socket;
  }

  static unsigned copyKey(SSL *ssl, unsigned char *target) {
    const auto &bytes = ownerOf(ssl).key.bytes;
    std::copy(bytes.begin(), bytes.end(), target);
    return bytes.size();
  }
  static unsigned keyOfClient(SSL *ssl, const char * /*hint*/, char *label,
                              unsigned labelSize, unsigned char *key,
                              unsigned /*keySize*/) {
    std::snprintf(label, labelSize, "%s", ownerOf(ssl).key.label.c_str());
    return copyKey(ssl, key);
  }
  static unsigned keyOfServer(SSL *ssl, const char *label, unsigned char *key,
                              unsigned /*keySize*/) {
    ownerOf(ssl).claimed = label;
    return copyKey(ssl, key);
  }

  static int noteRetry(BIO *bio, ssize_t count, int direction) {
    BIO_clear_retry_flags(bio);
    if (count < 0 && (errno == EAGAIN || errno == EINTR))
      BIO_set_flags(bio, BIO_FLAGS_SHOULD_RETRY | direction);
    return int(count);
  }

  /// OpenSSL's own socket would raise SIGPIPE when the other side is gone.
  static BIO_METHOD *makeTransport() {
    BIO_METHOD *method = required(BIO_meth_new(BIO_TYPE_SOURCE_SINK, "socket"));
    BIO_meth_set_read(method, [](BIO *bio, char *bytes, int size) {
      return noteRetry(bio, recv(socketOf(bio), bytes, size, MSG_DONTWAIT),
                       BIO_FLAGS_READ);
    });
    BIO_meth_set_write(method, [](BIO *bio, const char *bytes, int size) {
      return noteRetry(
          bio, send(socketOf(bio), bytes, size, MSG_DONTWAIT | MSG_NOSIGNAL),
          BIO_FLAGS_WRITE);
    });
    BIO_meth_set_ctrl(method, [](BIO *, int command, long, void *) {
      return long(command == BIO_CTRL_FLUSH);
    });
    return method;
  }

  static SSL_CTX *makeContext() {
    // A host's openssl.cnf may be for another version than the shipped library.
    // Threads may still copy streams when the process exits.
    required(OPENSSL_init_ssl(
        OPENSSL_INIT_NO_LOAD_CONFIG | OPENSSL_INIT_NO_ATEXIT, nullptr));
    SSL_CTX *context = required(SSL_CTX_new(TLS_method()));
    required(SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION));
    // The callbacks for keys work only with suites that use SHA-256.
    required(SSL_CTX_set_ciphersuites(context, "TLS_AES_128_GCM_SHA256"));
    required(SSL_CTX_set_num_tickets(context, 0));
    SSL_CTX_set_mode(context, SSL_MODE_ENABLE_PARTIAL_WRITE);
    SSL_CTX_set_psk_client_callback(context, keyOfClient);
    SSL_CTX_set_psk_server_callback(context, keyOfServer);
    return context;
  }
};

Tls::Tls(int socket, Key key, Side side) : socket(socket), key(std::move(key)) {
  static SSL_CTX *const context = Callbacks::makeContext();
  static const BIO_METHOD *const transport = Callbacks::makeTransport();
  ssl = required(SSL_new(context));
  required(SSL_set_app_data(ssl, this));
  BIO *bio = required(BIO_new(transport));
  BIO_set_data(bio, this);
  BIO_set_init(bio, 1);
  SSL_set_bio(ssl, bio, bio);
  if (side == Side::server) {
    SSL_set_accept_state(ssl);
    return;
  }
  // No authority is trusted, so a certificate cannot stand in for the key.
  SSL_set_verify(ssl, SSL_VERIFY_PEER, nullptr);
  SSL_set_connect_state(ssl);
}

Tls::~Tls() { SSL_free(ssl); }

Tls::Progress Tls::progressOf(int result, size_t bytes) const {
  int error = SSL_get_error(ssl, result);
  // An error that stays queued would be taken for that of the next call.
  ERR_clear_error();
  switch (error) {
  case SSL_ERROR_NONE:
    return {Progress::done, bytes};
  case SSL_ERROR_WANT_READ:
    return {Progress::blocked, 0, POLLIN};
  case SSL_ERROR_WANT_WRITE:
    return {Progress::blocked, 0, POLLOUT};
  case SSL_ERROR_ZERO_RETURN:
    return {Progress::ended};
  default:
    return {Progress::failed};
  }
}

Tls::Progress Tls::shakeHands() {
  if (hasShakenHands)
    return {Progress::done};
  Progress progress = progressOf(SSL_do_handshake(ssl));
  if (progress.state == Progress::blocked)
    return progress;
  // TLS 1.3 treats a handshake with a pre-shared key as a resumption.
  hasShakenHands = progress.state == Progress::done && SSL_session_reused(ssl);
  return {hasShakenHands ? Progress::done : Progress::failed};
}

Tls::Progress Tls::read(char *bytes, size_t size) {
  if (Progress start = shakeHands(); start.state != Progress::done)
    return start;
  size_t count = 0;
  int result = SSL_read_ex(ssl, bytes, size, &count);
  return progressOf(result, count);
}

Tls::Progress Tls::write(std::string_view bytes) {
  if (Progress start = shakeHands(); start.state != Progress::done)
    return start;
  size_t count = 0;
  int result = SSL_write_ex(ssl, bytes.data(), bytes.size(), &count);
  return progressOf(result, count);
}

Tls::Progress Tls::finish() {
  int result = SSL_shutdown(ssl);
  return result >= 0 ? Progress{Progress::done} : progressOf(result);
}

} // namespace partita::net
