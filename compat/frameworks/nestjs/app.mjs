// A NestJS microservice on the Kafka transport, with the default client id. compat/README.md describes its environment.

import 'reflect-metadata'
import { openSync, readFileSync, writeSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { Controller, Module } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { Ctx, EventPattern, Transport } from '@nestjs/microservices'

const { BOOTSTRAP = '', TOPIC = '', GROUP = '', PACE = '', WORK_LOG = '' } = process.env
const log = openSync(`${WORK_LOG}0`, 'a')

class Listener {
  /** @param {import('@nestjs/microservices').KafkaContext} context */
  async work (context) {
    const begun = Date.now() * 1000
    const microseconds = Number(readFileSync(PACE, 'ascii'))
    if (microseconds > 0) await sleep(microseconds / 1000)
    const { offset, value } = context.getMessage()
    writeSync(log, `R ${begun} ${Date.now() * 1000} ${context.getPartition()} ${offset} ${String(value).split('|')[0]}\n`)
  }
}

class Application {}

// Plain JavaScript has no decorator syntax, so the decorators are called.
Ctx()(Listener.prototype, 'work', 0)
EventPattern(TOPIC)(Listener.prototype, 'work', { value: Listener.prototype.work })
Controller()(Listener)
Module({ controllers: [Listener] })(Application)

const service = await NestFactory.createMicroservice(Application, {
  transport: Transport.KAFKA,
  options: { client: { brokers: [BOOTSTRAP] }, consumer: { groupId: GROUP }, subscribe: { fromBeginning: true } }
})
await service.listen()
