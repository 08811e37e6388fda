//===- CodedMean.cpp - The mean of replicas over a slow link --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/replicas/CodedMean.h"

#include "device/stream/AtOnceStream.h"
#include "io/MixCodes.h"
#include "partita/shares.h"

#include <numeric>

using namespace partita;

CodedMean::CodedMean(std::unique_ptr<Communicator> counterparts,
                     const std::vector<std::int64_t> &samples, Device &device,
                     RankLog &log)
    : group(std::move(counterparts)), device(device), log(log) {
  double all = std::accumulate(samples.begin(), samples.end(), 0.0);
  for (std::int64_t count : samples)
    weights.push_back(float(double(count) / all));
}

Range CodedMean::shareOf(int member, std::int64_t count) const {
  return {Shares::endOf(count, member, group->size(), kMixBlock),
          Shares::endOf(count, member + 1, group->size(), kMixBlock)};
}

void CodedMean::transfer(const PeerMessages &messages) {
  constexpr std::int64_t kSlice = 8 << 20;
  AtOnceStream stream(device);
  for (std::int64_t done = 0;; done += kSlice) {
    PeerMessages slice;
    for (const PeerMessage &each : messages)
      if (each.bytes() > done) {
        slice.push_back({each.isSend, each.peer,
                         static_cast<std::uint8_t *>(each.data) + done,
                         DType::u8, std::min(kSlice, each.bytes() - done)});
        sentBytes += each.isSend ? slice.back().count : 0;
      }
    if (slice.empty())
      return;
    group->transfer(stream, std::move(slice));
    log.progressed();
  }
}

const std::vector<float> &CodedMean::mean(std::vector<float> &values, int bits,
                                          float *errors) {
  auto count = std::int64_t(values.size());
  int self = group->rank();
  std::vector<std::uint8_t> codes(mixBytesOf(count, bits));
  encodeMix(values.data(), count, bits, codes.data());
  decodeMix(codes.data(), count, bits, values.data());
  auto codesOf = [&](int owner) {
    return codes.data() + mixBytesOf(shareOf(owner, count).begin, bits);
  };
  auto message = [&](bool isSend, int peer, int owner, std::uint8_t *data) {
    return PeerMessage{isSend, peer, data, DType::u8,
                       mixBytesOf(shareOf(owner, count).size(), bits)};
  };

  std::int64_t size = ownShare(count).size(), bytes = mixBytesOf(size, bits);
  std::vector<std::uint8_t> terms(bytes * group->size());
  PeerMessages scatter, gather;
  for (int peer = 0; peer < group->size(); ++peer) {
    if (peer == self)
      continue;
    scatter.push_back(message(/*isSend=*/true, peer, peer, codesOf(peer)));
    scatter.push_back(
        message(/*isSend=*/false, peer, self, terms.data() + peer * bytes));
    gather.push_back(message(/*isSend=*/true, peer, self, codesOf(self)));
    gather.push_back(message(/*isSend=*/false, peer, peer, codesOf(peer)));
  }
  std::copy_n(codesOf(self), bytes, terms.data() + self * bytes);
  transfer(scatter);

  result.resize(count);
  if (errors)
    sum.assign(errors, errors + size);
  else
    sum.assign(size, 0);
  for (int member = 0; member < group->size(); ++member) {
    decodeMix(terms.data() + member * bytes, size, bits, result.data());
    const float weight = weights[member];
    for (std::int64_t i = 0; i < size; ++i)
      sum[i] += weight * result[i];
  }
  encodeMix(sum.data(), size, bits, codesOf(self));
  transfer(gather);

  decodeMix(codes.data(), count, bits, result.data());
  const float *rounded = result.data() + ownShare(count).begin;
  for (std::int64_t i = 0; errors && i < size; ++i)
    errors[i] = sum[i] - rounded[i];
  return result;
}
